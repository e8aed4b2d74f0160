#include "pacing/timer.h"

#include "driver/driver.h"
#include "driver/streams.h"
#include "pacing/visit.h"
#include "system/cancellation.h"
#include "system/clock.h"

/* An event takes the GPU about 2.5 microseconds. Source: NVIDIA/NVTX, issue 3. */
enum { EVENT_NS = 3000 };

/* A longer time is not believed. The bound keeps every product of a time within 64 bits. */
#define LONGEST_MS (24 * 60 * 60 * 1000.0F)

static CUresult ensure_event(CUevent *event)
{
    CUevent created = nullptr;
    if (*event != nullptr)
        return CUDA_SUCCESS;
    RETURN_ON_ERROR(cuda()->cuEventCreate(&created, CU_EVENT_DEFAULT));
    *event = created;
    return CUDA_SUCCESS;
}

static CUresult record_start(struct timer *timer, CUstream stream)
{
    RETURN_ON_ERROR(ensure_event(&timer->start));
    RETURN_ON_ERROR(ensure_event(&timer->end));
    timer->started_at_ns = clock_now_ns();
    return cuda()->cuEventRecord(timer->start, stream);
}

bool timer_start(struct timer *timer, CUcontext context, CUstream stream)
{
    struct visit visit = visit_begin(context);
    /* Another thread can have begun a capture while this one paused. */
    bool has_started = visit.is_inside && !stream_is_capturing(stream) && record_start(timer, stream) == CUDA_SUCCESS;
    visit_end(visit);
    if (!has_started)
        timer->state = TIMER_FAILED;
    return has_started;
}

/* If the GPU has reached the first event already, it may have been idle for as long as the host took to launch. */
static CUresult record_end(struct timer *timer, CUstream stream)
{
    RETURN_ON_ERROR(cuda()->cuEventRecord(timer->end, stream));
    timer->doubtful_ns = EVENT_NS;
    if (cuda()->cuEventQuery(timer->start) == CUDA_SUCCESS)
        timer->doubtful_ns += clock_now_ns() - timer->started_at_ns;
    return CUDA_SUCCESS;
}

void timer_stop(struct timer *timer, CUcontext context, CUstream stream, CUresult launch_result)
{
    DEFER_CANCELLATION();
    struct visit visit = visit_begin(context);
    bool has_stopped = launch_result == CUDA_SUCCESS && record_end(timer, stream) == CUDA_SUCCESS;
    visit_end(visit);
    timer->state = has_stopped ? TIMER_STOPPED : TIMER_FAILED;
}

CUresult timer_read(const struct timer *timer, struct measurement *measurement)
{
    enum timer_state state = timer->state;
    if (state != TIMER_STOPPED)
        return state == TIMER_RUNNING ? CUDA_ERROR_NOT_READY : CUDA_ERROR_INVALID_VALUE;
    float elapsed_ms = 0;
    RETURN_ON_ERROR(cuda()->cuEventElapsedTime(&elapsed_ms, timer->start, timer->end));
    bool is_plausible = elapsed_ms >= 0 && elapsed_ms <= LONGEST_MS;
    if (!is_plausible)
        return CUDA_ERROR_INVALID_VALUE;
    measurement->elapsed_ns = (int64_t)((double)elapsed_ms * MILLISECOND_NS);
    measurement->doubtful_ns = time_min(timer->doubtful_ns, measurement->elapsed_ns);
    return CUDA_SUCCESS;
}

void timer_destroy_events(const struct timer *timer)
{
    if (timer->start != nullptr)
        cuda()->cuEventDestroy_v2(timer->start);
    if (timer->end != nullptr)
        cuda()->cuEventDestroy_v2(timer->end);
}
