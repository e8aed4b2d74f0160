/* The compute limit, as the hooks of the launches see it. docs/dev/pacing.md has the design. */
#pragma once

#include "pacing/pacing_types.h"

#include <stdint.h>

struct launch {
    CUstream stream;
    CUfunction function; /* nullptr for a graph */
    uint64_t key;        /* of its shape; never 0 */

    /* Set by pacing_begin if the launch is timed. */
    CUcontext context;
    struct timer *timer;
};

/* Pauses if the container is over its limit, and charges the launch. It never fails: the program's own call reports errors. */
void pacing_begin(struct launch *launch);

/* Returns `result`, which is that of the driver's launch. */
CUresult pacing_end(const struct launch *launch, CUresult result);
