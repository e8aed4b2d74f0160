/* Brackets the memory limit's own calls about a stream, so that they use its context and disturb no capture. */
#pragma once

#include "driver/cuda_types.h"

struct scope {
    CUcontext context; /* nullptr if there is none, as in a forked child */
    bool is_booked;    /* the context's end will pass a hook */
    bool is_pushed;
    CUstreamCaptureMode mode;
};

/* A green context is represented by its GPU's primary context, which holds its modules and stacks. */
struct scope scope_enter(CUstream stream);
void scope_leave(struct scope scope);
