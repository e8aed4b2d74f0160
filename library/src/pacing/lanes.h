/* Divides launches into runs, and keeps the runs until they are read. This file makes no call of the driver.
 *
 * A lane has the runs of one thread in one stream. They end in order, so an unfinished run holds up only its own lane.
 */
#pragma once

#include "pacing/runs.h"
#include "pacing/steps.h"

#include <pthread.h>

enum { LANES = 256, SHAPES = 16384 };

/* A thread that launches nothing for this long has waited for something. That ends a burst of launches. */
#define GAP_NS (MILLISECOND_NS / 4)

struct launch {
    CUstream stream;
    const void *code; /* a function or a graph */
    uint64_t threads; /* of a kernel's whole grid; 0 for a graph */
    bool is_collective;

    /* Set by pacing_begin if the launch is the last of its run. */
    struct run *ends_run;
};

struct lane {
    CUstream stream; /* only compared, so the program may destroy it */
    pthread_t thread;
    int64_t launched_ns;
    unsigned burst_length;
    unsigned last_burst_length;
    unsigned synchronizations; /* of its thread, as of its sequence */
    struct sequence sequence;
    bool begins_step;  /* it has its thread's first launch after a synchronization */
    int64_t queued_ns; /* the predicted time of its runs */
    struct run *oldest;
    struct run *newest;
    struct run *open; /* the newest, if more launches may join it */
};

/* It starts as zeros. */
struct lanes {
    unsigned count;
    struct run *unused;
    struct lane all[LANES];
    uint32_t shape_us[SHAPES]; /* a launch's latest time, by its code and size; 0 if it is unknown */
};

/* Returns the calling thread's lane for a stream, or nullptr. If the thread's count has changed, it restarts all its sequences.
 */
struct lane *lanes_find(struct lanes *lanes, CUstream stream, unsigned synchronizations);

/* The same, but it makes one unless all lanes have unfinished runs. */
struct lane *lanes_take(struct lanes *lanes, CUstream stream, unsigned synchronizations, int64_t now_ns);

enum fit { FITS, FITS_LAST, NEEDS_NEW_RUN };

/* Says whether a launch may join the open run. */
enum fit lanes_fit(const struct lanes *lanes, const struct lane *lane, const struct launch *launch, int64_t now_ns);

/* Returns an unused run, which the next lanes_add takes, or nullptr if there is no memory. */
struct run *lanes_next_run(struct lanes *lanes);

/* Adds a launch to the open run, or to a new one. Returns the run if the launch is its last. */
struct run *lanes_add(struct lanes *lanes, struct lane *lane, const struct launch *launch, int percent, int64_t now_ns);

/* Returns the open run, which the caller must close, or nullptr. */
struct run *lane_cut(struct lane *lane, int64_t now_ns);

/* Returns the time of the last launch into a run that is still open, or 0. */
int64_t lanes_last_open_ns(const struct lanes *lanes);

/* Removes the oldest run. `busy` is its time, or nullptr if it has none. */
void lanes_pop(struct lanes *lanes, struct lane *lane, const struct interval *busy);

/* Forgets all, and leaves every run in `unused`. */
void lanes_clear(struct lanes *lanes);
