/* Checks each kernel once, before its first launch: its local memory must fit.
 *
 * A `function` is a CUfunction, or a CUkernel in its place, as the CUDA runtime passes it.
 */
#pragma once

#include "driver/streams.h"
#include "memory/handles.h"
#include "memory/stacks.h"

/* A CUkernel can run in any context. Only a process that has had several must ask the driver for the context of each launch. */
extern atomic_bool kernels_have_several_contexts;

struct kernel_check {
    uint64_t key; /* 0 if the kernel needed no check */
    uint64_t generation;
    CUstream stream;
    struct stacks stacks;
};

/* The odd factor spreads the context's bits, so that two pairs hardly ever collide. */
static inline uint64_t kernels_key(CUfunction function, CUstream stream)
{
    bool has_several = atomic_load_explicit(&kernels_have_several_contexts, memory_order_relaxed);
    CUcontext context = has_several ? stream_context_or_null(stream) : nullptr;
    return (uintptr_t)function + (uintptr_t)context * UINT64_C(0xD6E8FEB86659FD93);
}

static inline bool kernels_is_checked(CUfunction function, CUstream stream)
{
    return handles_find(kernels_key(function, stream)) != 0;
}

/* After a success, launch the kernel, and pass the result through kernels_end. */
CUresult kernels_begin(CUfunction function, CUstream stream, struct kernel_check *check);
CUresult kernels_end(const struct kernel_check *check, CUresult result);

/* Loads a kernel of a graph into the current context, and returns the local memory of one of its threads. That is 0 if the usual
 * stacks suffice, or the driver cannot tell. Call it in the relaxed capture mode. */
uint64_t kernels_large_frame(CUfunction function);

/* Whether the kernel's name contains "nccl". It is false if the driver cannot tell. Only the first question calls the driver. */
bool kernels_is_collective(CUfunction function);

/* Call this for each new context. */
void kernels_note_context(CUcontext context);
