/* What a graph needs at least, by the driver's description of its nodes. */
#pragma once

#include "driver/cuda_types.h"
#include "share/layout.h"

struct graph_needs {
    uint64_t frame_bytes; /* the largest of its kernels, or 0 if the usual stacks suffice */
    uint64_t kernel_count;
    unsigned count; /* of the GPUs on which it allocates */
    struct graph_need {
        CUdevice device;
        uint64_t bytes;
    } on[LIMITS_SLOTS + 1]; /* One more than can have a share, so that the launch fails. */
};

/* It loads the graph's kernels. Call it in the relaxed capture mode. */
struct graph_needs graph_needs_find(CUgraph graph);
