/* Events. One with a time takes the GPU 2.5 microseconds; source: NVIDIA/NVTX, issue 3. */
#include "driver.h"

#include <stdio.h>
#include <stdlib.h>

enum { TIMED_EVENT_NS = 2500 };

struct CUevent_st {
    CUcontext context;
    unsigned long long context_id;
    unsigned flags;
    struct ticket ticket; /* zero until it is recorded */
    bool is_captured;
    uint64_t time_ns;
};

/* The driver frees a context's events with it, so a later use reads freed memory. An error would hide that from a test. */
static CUresult check_event(CUevent event)
{
    REQUIRE_HANDLE(EVENT, event);
    if (event->context->users == 0 || event->context->id != event->context_id) {
        fputs("an event was used after its context was destroyed\n", stderr);
        abort();
    }
    return CUDA_SUCCESS;
}

static CUresult check_readable(CUevent event)
{
    REQUIRE(check_event(event));
    REQUIRE(capture_check_unsafe_call());
    return event->is_captured ? CUDA_ERROR_CAPTURED_EVENT : CUDA_SUCCESS;
}

EXPORT CUresult cuEventCreate(CUevent *event, unsigned flags)
{
    ENTER_CONTEXT(event != NULL && flags <= 7);
    *event = object_new(EVENT, sizeof **event);
    **event = (struct CUevent_st){.context = current_context(), .context_id = current_context()->id, .flags = flags};
    return CUDA_SUCCESS;
}

EXPORT CUresult cuEventDestroy_v2(CUevent event)
{
    ENTER(true);
    REQUIRE(check_event(event));
    timeline_forget_end(event->ticket);
    object_free(EVENT, event);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuEventRecord(CUevent event, CUstream stream)
{
    ENTER_CONTEXT(true);
    REQUIRE(check_event(event));
    REQUIRE(stream_check(stream));
    REQUIRE(stream_context(stream) == event->context ? CUDA_SUCCESS : CUDA_ERROR_INVALID_HANDLE);
    REQUIRE(stream_check_usable(stream));
    event->is_captured = stream_is_capturing(stream);
    if (event->is_captured)
        return CUDA_SUCCESS;
    timeline_forget_end(event->ticket);
    struct work work = {.left_ns = event->flags & CU_EVENT_DISABLE_TIMING ? 0 : TIMED_EVENT_NS, .end_ns = &event->time_ns};
    event->ticket = queue_submit(stream_queue(stream), work);
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuEventRecord, (CUevent event, CUstream stream), event, stream)

EXPORT CUresult cuEventQuery(CUevent event)
{
    ENTER(true);
    REQUIRE(check_readable(event));
    return timeline_ran(event->ticket) ? CUDA_SUCCESS : CUDA_ERROR_NOT_READY;
}

EXPORT CUresult cuEventSynchronize(CUevent event)
{
    ENTER(true);
    REQUIRE(check_readable(event));
    return event->ticket.queue == NULL ? CUDA_SUCCESS : device_wait_for(event->context->device, event->ticket);
}

/* The stream's later work waits for what the event has captured by now, without the GPU. Source: cuda.h, at cuStreamWaitEvent. */
EXPORT CUresult cuStreamWaitEvent(CUstream stream, CUevent event, unsigned flags)
{
    ENTER_CONTEXT(flags == 0);
    REQUIRE(check_event(event));
    REQUIRE(stream_check(stream));
    REQUIRE(stream_check_usable(stream));
    if (event->is_captured || stream_is_capturing(stream))
        return CUDA_ERROR_NOT_SUPPORTED; /* the mock's graphs have no branches */
    wait_for(timeline_room(stream_queue(stream)));
    if (event->ticket.queue != NULL)
        timeline_submit_wait(stream_queue(stream), event->ticket);
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuStreamWaitEvent, (CUstream stream, CUevent event, unsigned flags), stream, event, flags)

static bool has_time(CUevent event)
{
    return event->ticket.queue != NULL && !(event->flags & CU_EVENT_DISABLE_TIMING);
}

EXPORT CUresult cuEventElapsedTime(float *milliseconds, CUevent start, CUevent end)
{
    ENTER(milliseconds != NULL);
    REQUIRE(check_readable(start));
    REQUIRE(check_readable(end));
    REQUIRE(has_time(start) && has_time(end) ? CUDA_SUCCESS : CUDA_ERROR_INVALID_HANDLE);
    REQUIRE(timeline_ran(end->ticket) && timeline_ran(start->ticket) ? CUDA_SUCCESS : CUDA_ERROR_NOT_READY);
    *milliseconds = (float)(int64_t)(end->time_ns - start->time_ns) / 1e6f;
    /* The GPU has a clock of its own, which cuda.h does not tie to the host's. NTP may slew that by 500 ppm. */
    *milliseconds *= has_quirk("clock-runs-fast") ? 1.0005f : has_quirk("clock-runs-slow") ? 0.9995f : 1;
    *milliseconds += has_quirk("events-run-long") ? 0.03f : 0; /* up to 30 microseconds in nvbench, issue 184 */
    return CUDA_SUCCESS;
}

EXPORT CUresult cuEventElapsedTime_v2(float *milliseconds, CUevent start, CUevent end)
{
    return cuEventElapsedTime(milliseconds, start, end);
}
