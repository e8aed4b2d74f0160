/* Streams, capture and events. All streams of a device share one timeline. Work takes effect at once, and only its end is awaited. */
#include "driver.h"

#include <errno.h>
#include <time.h>

struct CUstream_st {
    CUcontext context;
    CUgraph capture;
    bool is_invalidated;
};

struct CUevent_st {
    struct device *device; /* NULL until it is recorded */
    unsigned flags;
    uint64_t time_ns;
};

uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

void wait_until(uint64_t time_ns)
{
    struct timespec time = {(time_t)(time_ns / 1000000000), (long)(time_ns % 1000000000)};
    if (time_ns <= now_ns())
        return;
    driver_unlock(NULL);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL) == EINTR)
        continue;
    driver_lock();
}

static CUresult synchronize(struct device *device, uint64_t time_ns)
{
    wait_until(time_ns);
    pools_release_unused();
    return device->failure;
}

CUresult device_synchronize(struct device *device)
{
    return synchronize(device, device->busy_until_ns);
}

static bool is_legacy(CUstream stream)
{
    return stream == NULL || stream == CU_STREAM_LEGACY;
}

/* All threads share the per-thread stream here. */
static CUstream resolve(CUstream stream)
{
    static struct CUstream_st legacy, per_thread;
    return is_legacy(stream) ? &legacy : stream == CU_STREAM_PER_THREAD ? &per_thread : stream;
}

CUresult stream_check(CUstream stream)
{
    return resolve(stream) != stream || object_exists(STREAM, stream) ? CUDA_SUCCESS : CUDA_ERROR_INVALID_HANDLE;
}

bool stream_is_capturing(CUstream stream)
{
    return resolve(stream)->capture != NULL;
}

static struct device *device_of(CUstream stream)
{
    return (resolve(stream)->context ?: current_context())->device;
}

CUresult stream_submit(CUstream stream, struct CUgraphNode_st step)
{
    if (resolve(stream)->is_invalidated)
        return CUDA_ERROR_STREAM_CAPTURE_INVALIDATED;
    if (stream_is_capturing(stream))
        graph_append(resolve(stream)->capture, step);
    else if (step.type == CU_GRAPH_NODE_TYPE_MEM_FREE)
        return memory_free(step.address);
    else
        kernel_run(device_of(stream), &step);
    return CUDA_SUCCESS;
}

/* Waiting for a capturing stream is an error that also spoils the capture. */
static CUresult check_not_capturing(CUstream stream)
{
    REQUIRE(stream_check(stream));
    resolve(stream)->is_invalidated = stream_is_capturing(stream);
    return stream_is_capturing(stream) ? CUDA_ERROR_STREAM_CAPTURE_UNSUPPORTED : CUDA_SUCCESS;
}

EXPORT CUresult cuStreamCreate(CUstream *stream, unsigned flags)
{
    ENTER_CONTEXT(stream != NULL && flags <= 1);
    *stream = object_new(STREAM, sizeof **stream);
    (*stream)->context = current_context();
    return CUDA_SUCCESS;
}

EXPORT CUresult cuStreamDestroy_v2(CUstream stream)
{
    ENTER(true);
    REQUIRE_HANDLE(STREAM, stream);
    object_free(STREAM, stream);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuStreamGetCtx(CUstream stream, CUcontext *context)
{
    ENTER_CONTEXT(context != NULL);
    REQUIRE(stream_check(stream));
    *context = resolve(stream)->context ?: current_context();
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuStreamGetCtx, (CUstream stream, CUcontext *context), stream, context)

EXPORT CUresult cuStreamSynchronize(CUstream stream)
{
    ENTER_CONTEXT(true);
    REQUIRE(check_not_capturing(stream));
    return device_synchronize(device_of(stream));
}
EXPORT PER_THREAD(cuStreamSynchronize, (CUstream stream), stream)

EXPORT CUresult cuStreamQuery(CUstream stream)
{
    ENTER_CONTEXT(true);
    REQUIRE(check_not_capturing(stream));
    return device_of(stream)->busy_until_ns > now_ns() ? CUDA_ERROR_NOT_READY : device_of(stream)->failure;
}
EXPORT PER_THREAD(cuStreamQuery, (CUstream stream), stream)

EXPORT CUresult cuStreamBeginCapture_v2(CUstream stream, CUstreamCaptureMode mode)
{
    ENTER_CONTEXT(mode <= CU_STREAM_CAPTURE_MODE_RELAXED);
    REQUIRE(stream_check(stream));
    if (is_legacy(stream) || stream_is_capturing(stream))
        return is_legacy(stream) ? CUDA_ERROR_STREAM_CAPTURE_UNSUPPORTED : CUDA_ERROR_ILLEGAL_STATE;
    resolve(stream)->capture = graph_new();
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuStreamBeginCapture_v2, (CUstream stream, CUstreamCaptureMode mode), stream, mode)

EXPORT CUresult cuStreamEndCapture(CUstream stream, CUgraph *graph)
{
    ENTER_CONTEXT(graph != NULL);
    REQUIRE(stream_check(stream));
    struct CUstream_st ended = *resolve(stream);
    *resolve(stream) = (struct CUstream_st){.context = ended.context};
    *graph = ended.is_invalidated ? NULL : ended.capture;
    if (!ended.is_invalidated)
        return ended.capture != NULL ? CUDA_SUCCESS : CUDA_ERROR_ILLEGAL_STATE;
    graph_delete(ended.capture);
    return CUDA_ERROR_STREAM_CAPTURE_INVALIDATED;
}
EXPORT PER_THREAD(cuStreamEndCapture, (CUstream stream, CUgraph *graph), stream, graph)

/* The mock's graphs are sequences, so it reports no dependencies. */
EXPORT CUresult cuStreamGetCaptureInfo_v2(CUstream stream, CUstreamCaptureStatus *status, cuuint64_t *id, CUgraph *graph,
                                          const CUgraphNode **dependencies, size_t *dependency_count)
{
    ENTER_CONTEXT(status != NULL);
    REQUIRE(stream_check(stream));
    *status = resolve(stream)->is_invalidated ? CU_STREAM_CAPTURE_STATUS_INVALIDATED
              : stream_is_capturing(stream)   ? CU_STREAM_CAPTURE_STATUS_ACTIVE
                                              : CU_STREAM_CAPTURE_STATUS_NONE;
    if (id != NULL)
        *id = (uintptr_t)resolve(stream)->capture;
    if (graph != NULL)
        *graph = resolve(stream)->capture;
    if (dependencies != NULL)
        *dependencies = NULL;
    if (dependency_count != NULL)
        *dependency_count = 0;
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuStreamGetCaptureInfo_v2, (CUstream stream, CUstreamCaptureStatus *status, cuuint64_t *id, CUgraph *graph,
                  const CUgraphNode **dependencies, size_t *count), stream, status, id, graph, dependencies, count)

EXPORT CUresult cuStreamIsCapturing(CUstream stream, CUstreamCaptureStatus *status)
{
    return cuStreamGetCaptureInfo_v2(stream, status, NULL, NULL, NULL, NULL);
}
EXPORT PER_THREAD(cuStreamIsCapturing, (CUstream stream, CUstreamCaptureStatus *status), stream, status)

EXPORT CUresult cuEventCreate(CUevent *event, unsigned flags)
{
    ENTER_CONTEXT(event != NULL && flags <= 7);
    *event = object_new(EVENT, sizeof **event);
    (*event)->flags = flags;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuEventDestroy_v2(CUevent event)
{
    ENTER(true);
    REQUIRE_HANDLE(EVENT, event);
    object_free(EVENT, event);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuEventRecord(CUevent event, CUstream stream)
{
    ENTER_CONTEXT(true);
    REQUIRE_HANDLE(EVENT, event);
    REQUIRE(stream_check(stream));
    uint64_t now = now_ns();
    event->device = device_of(stream);
    event->time_ns = event->device->busy_until_ns > now ? event->device->busy_until_ns : now;
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuEventRecord, (CUevent event, CUstream stream), event, stream)

EXPORT CUresult cuEventQuery(CUevent event)
{
    ENTER(true);
    REQUIRE_HANDLE(EVENT, event);
    return event->time_ns > now_ns() ? CUDA_ERROR_NOT_READY : CUDA_SUCCESS;
}

EXPORT CUresult cuEventSynchronize(CUevent event)
{
    ENTER(true);
    REQUIRE_HANDLE(EVENT, event);
    return event->device == NULL ? CUDA_SUCCESS : synchronize(event->device, event->time_ns);
}

static bool has_time(CUevent event)
{
    return object_exists(EVENT, event) && event->device != NULL && !(event->flags & CU_EVENT_DISABLE_TIMING);
}

EXPORT CUresult cuEventElapsedTime(float *milliseconds, CUevent start, CUevent end)
{
    ENTER(milliseconds != NULL);
    if (!has_time(start) || !has_time(end))
        return CUDA_ERROR_INVALID_HANDLE;
    if (start->time_ns > now_ns() || end->time_ns > now_ns())
        return CUDA_ERROR_NOT_READY;
    *milliseconds = (float)(int64_t)(end->time_ns - start->time_ns) / 1e6f;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuEventElapsedTime_v2(float *milliseconds, CUevent start, CUevent end)
{
    return cuEventElapsedTime(milliseconds, start, end);
}
