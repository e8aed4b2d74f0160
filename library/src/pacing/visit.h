/* Brackets the compute limit's own calls, so that they use a stream's context and disturb no capture. */
#pragma once

#include "driver/driver.h"
#include "driver/streams.h"

struct visit {
    CUstreamCaptureMode mode;
    bool is_inside;
};

static inline struct visit visit_begin(CUcontext context)
{
    struct visit visit = {.mode = capture_relax()};
    visit.is_inside = cuda()->cuCtxPushCurrent_v2(context) == CUDA_SUCCESS;
    return visit;
}

static inline void visit_end(struct visit visit)
{
    CUcontext context = nullptr;
    if (visit.is_inside)
        cuda()->cuCtxPopCurrent_v2(&context);
    capture_restore(visit.mode);
}
