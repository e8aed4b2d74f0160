/* What the compute limit knows about one context, and how it keeps that up to date. */
#pragma once

#include "pacing/account.h"
#include "pacing/lanes.h"

/* A pacer is never freed. Its lock guards all fields but the atomic ones. */
struct pacer {
    _Atomic(CUcontext) context; /* nullptr if the pacer is free */
    struct pacer *next;
    pthread_mutex_t mutex;
    atomic_bool is_set_up;
    unsigned long long context_id;
    uint64_t set_ups;

    const char *uuid; /* nullptr if the container has no share of the context's GPU */
    struct account *account;
    uint64_t limits_sequence;

    /* As of the last refresh. */
    int64_t now_ns;
    struct rate rate;
    int64_t debt_ns;

    int64_t waited_ns;       /* when a wait for the GPU has last returned */
    int64_t unseen_until_ns; /* the account knows of earlier launches and waits */
    int64_t impatient_until_ns;
    struct steps steps;
    struct anchor anchor;
    struct lanes lanes;
};

/* Returns the locked pacer of a live context, or nullptr if there is no memory. */
struct pacer *pacer_lock(CUcontext context);

/* The same if the context has a pacer. It may be that of an earlier context with this handle, so leave its events alone. */
struct pacer *pacer_lock_unchecked(CUcontext context);

void pacer_unlock(struct pacer *pacer);

/* Reads the clock and the limit, charges the runs that have ended, and asks NVML if that is due, without the lock. This and
 * the next return false if the context has ended meanwhile. The caller may then only unlock. */
bool pacer_refresh(struct pacer *pacer);

/* Sleeps without the lock, and refreshes. */
bool pacer_sleep(struct pacer *pacer, int64_t duration_ns);

/* Charges the runs that have ended. Call it after a wait for the GPU, and before a context may end, but not in a forked child. */
void pacer_settle_context(CUcontext context);

/* Call this when a context has ended. Its events have ended with it, and the driver may reuse its handle. */
void pacer_forget_context(CUcontext context);

/* Call this before a context ends whose events may outlast it. */
void pacer_release_context(CUcontext context);
