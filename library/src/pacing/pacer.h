/* What the compute limit knows about one context, and how it keeps that up to date. The caller holds the context's lock. */
#pragma once

#include "pacing/lanes.h"
#include "pacing/neighbors.h"
#include "pacing/prices.h"
#include "pacing/scale.h"
#include "pacing/shared.h"

struct pacer {
    CUcontext context;
    const char *uuid; /* nullptr if the container has no share of the context's GPU */
    struct pacing_shared *account;

    /* As of the last refresh. */
    int64_t now_ns;
    int percent;
    int savings_percent;
    int recent_lanes; /* of the whole container */
    double scale;
    bool has_other_gpus;

    bool has_graphs;
    int64_t settled_at_ns;
    int64_t compared_at_ns;
    int64_t resumed_at_ns;
    int64_t impatient_until_ns;
    struct totals compared_totals;
    struct history history;
    struct neighbors neighbors;
    struct prices prices;
    struct lane lanes[LANES];
};

/* Sets up a pacer that is all zeros. */
void pacer_init(struct pacer *pacer, CUcontext context);

/* Reads the clock and the limit. When they are due, it also reads NVML, and settles the launches that have run. */
void pacer_refresh(struct pacer *pacer);

/* Charges a launch in advance. Returns the timer that the caller must start, or nullptr. */
struct timer *pacer_charge(struct pacer *pacer, struct bill bill, CUstream stream);

/* The pacer must not be used afterwards. */
void pacer_destroy_events(const struct pacer *pacer);
