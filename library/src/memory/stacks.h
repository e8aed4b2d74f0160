/* The local memory of kernels. The driver keeps a stack of one size for every thread that the GPU can run, and enlarges them all
 * at the launch of a kernel whose frame is larger. Source: cuda.h, at cuCtxSetLimit.
 */
#pragma once

#include "share/share.h"

/* A context starts with stacks of this size. */
enum { USUAL_STACK_BYTES = 1024 };

struct stacks {
    struct share share;
    CUcontext context;
    uint64_t frame_bytes;    /* of one thread */
    uint64_t admitted_bytes; /* the context's largest frame before this one */
    uint64_t growth_bytes;   /* what is reserved for all threads */
};

/* Reserves what a frame needs in the current context. Small growth is tolerated. Call it in the relaxed capture mode. */
CUresult stacks_reserve(uint64_t frame_bytes, struct stacks *stacks);

/* Call one of these after the driver's call: the first if the kernel has been launched, and the second if not. */
void stacks_commit(const struct stacks *stacks);
void stacks_cancel(const struct stacks *stacks);

/* Call this after the program has set the current context's stack size. */
void stacks_forget(void);
