/* Decides whether memory fits the share.
 *
 * A known size is reserved before the driver's call. What has no size until it exists is a trial: it is created, confirmed, and
 * undone if it does not fit. Estimates are lower bounds, because a false denial loses work, while dra-plugin reports a small
 * overrun.
 */
#pragma once

#include "share/share.h"
#include "usage/usage.h"

/* dra-plugin does not act on an overrun of this size: docs/operate/overruns.md. */
#define TOLERATED_BYTES GIB

/* How far a kind of memory may exceed the limits. */
enum allowance {
    ALLOW_NOTHING,   /* plain and pitched memory, which becomes managed beyond the resident part */
    ALLOW_MANAGED,   /* only the whole share counts */
    ALLOW_IMMOVABLE, /* what cannot become managed may exceed the resident part, which plain memory fills first */
    ALLOW_POOL_STEP, /* the same, and a pool grows in steps, so its last one may exceed the share */
    ALLOW_TOLERATED, /* what few programs can do without, even in a full share: a first context, and code */
};

/* After a success, call the driver, add the entry to the books, and then call admission_end with the same size. Before a denial,
 * this trims the process's caches, and waits for the work that holds them. */
CUresult admission_reserve(const struct share *share, uint64_t bytes, enum allowance allowance);
void admission_end(const struct share *share, uint64_t bytes);

/* Reserves plain memory within the resident part of an oversubscribed share. It neither trims nor waits. */
CUresult admission_reserve_at_once(const struct share *share, uint64_t bytes);

/* Reserves what a cache or the stacks must grow by. `growth` is called for each attempt, and its last result is `*bytes`. */
typedef uint64_t growth_function(void *argument);
CUresult admission_reserve_growth(const struct share *share, growth_function *growth, void *argument, uint64_t *bytes);

/* A trial lasts from before the driver's call until after the undoing. Other requests wait for its end before they take its
 * memory for a reason to deny. Reserve nothing during a trial. */
void admission_begin_trial(const struct share *share);
void admission_end_trial(const struct share *share);

/* Waits until the container has no trial, or for a few seconds. Call it outside a trial. */
void admission_await_trials(const struct share *share);

/* Whether the usage fits, after something was created that took at most `most_bytes` more than was reserved. This waits for no
 * work of the GPU, because the memory is beyond the share meanwhile. */
bool admission_confirm(const struct share *share, uint64_t most_bytes, enum allowance allowance);

/* Ask how far code may exceed the limits before you load it, and confirm the load with that answer. */
struct usage admission_excess_for_code(const struct share *share);
bool admission_confirm_code(const struct share *share, struct usage excess);

/* Trims and waits until the usage fits, after a cache's growth was denied. Returns whether it does. */
bool admission_give_back(const struct share *share);
