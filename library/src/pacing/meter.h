/* Turns the events' time and NVML's samples into the container's use of a GPU. This file makes no call.
 *
 * Events are prompt, but they include copies and the time slices of neighbors, and miss kernels that end before the host has
 * launched the next. NVML has neither fault, but it is late, and it gives each sample to only one of the busy processes.
 */
#pragma once

#include "pacing/utilization.h"

/* It starts as zeros. All fields are doubles, so that no value from the ledger can overflow. */
struct meter {
    double sampled_until_ns;
    double unsampled_ns; /* the events' time after that */
    double discount;     /* the part of the events' time that is not charged, from 0 to 1 */

    /* Sums over about the last half minute. */
    double unbilled_ns;  /* what NVML has attributed to the container, minus what it has been billed */
    double missed_ns;    /* how much of that exceeded the noise at the last reading */
    double missed_at_ns; /* when that was last much */
    double variance_ns2;

    double foreign_ns; /* what NVML has recently attributed to the container beyond all that it can have done */

    double is_known;  /* 1 if NVML reports utilization */
    double neighbors; /* the most processes of other containers that a recent reading had */
    double counted_at_ns;
    double contention;    /* how often one of them has work, from 0 to 1 */
    double spare_percent; /* what `balance` adds to `cores` beside them */
};

/* What the events have measured. */
struct timings {
    int64_t added_ns;     /* since the last reading */
    int64_t waived_ns;    /* the same for work that is free */
    int64_t unseen_ns;    /* and for the most that they can have missed */
    int64_t unsampled_ns; /* after NVML's latest sample */
    bool has_free_work;   /* NVML's samples may include work that was not timed, and must not be charged */
};

static inline double meter_scale(struct meter meter)
{
    return number_clamp(1 - meter.discount, 0, 1);
}

/* Adds a reading, and returns the work that the charges so far have missed. It is negative if they were too high.
 * It removes from the reading what cannot be the container's. */
double meter_rebill(struct meter *meter, struct utilization *reading, struct timings timings);

/* Call this after meter_rebill. */
void meter_note_neighbors(struct meter *meter, struct utilization utilization, int cores_percent);

/* Returns the limit, from `cores_percent` to `ceiling_percent`. With the policy `fixed`, the two are equal. */
int meter_limit_percent(struct meter meter, int cores_percent, int ceiling_percent);
