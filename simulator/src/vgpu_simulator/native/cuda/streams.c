/* Streams and their capture. Work takes effect at once, and only its end is awaited.
 *
 * A non-blocking stream has a queue of its own. The others synchronize with the legacy stream, so they share their device's queue.
 * Source of the rules of a capture: cuda.h, at cuThreadExchangeStreamCaptureMode and cuStreamIsCapturing. It does not say that
 * questions about a capturing stream can invalidate the capture. NVIDIA's user-mode drivers do that: 470, 535 and 550 in
 * cuStreamGetCtx, but none from 555 on, and 575 and 595 in cuStreamGetDevice. The other drivers with that function are assumed to.
 */
#include "driver.h"

#include <pthread.h>
#include <stdlib.h>

enum { FIRST_BRANCH_WITH_CONTEXT_IN_CAPTURE = 555 };

struct CUstream_st {
    CUcontext context;
    bool is_non_blocking;
    struct queue *queue; /* NULL until it is used */
    struct capture {
        CUgraph graph;
        bool is_invalidated;
        CUstreamCaptureMode mode;
        pthread_t thread;
    } capture;
};

/* All threads share the per-thread stream here. */
static struct CUstream_st legacy, per_thread;
static unsigned capture_count;
static pthread_key_t mode_key; /* not _Thread_local, which needs glibc's loader */

__attribute__((constructor)) static void create_mode_key(void)
{
    pthread_key_create(&mode_key, NULL);
}

static bool is_legacy(CUstream stream)
{
    return stream == NULL || stream == CU_STREAM_LEGACY;
}

static CUstream resolve(CUstream stream)
{
    return is_legacy(stream) ? &legacy : stream == CU_STREAM_PER_THREAD ? &per_thread : stream;
}

CUresult stream_check(CUstream stream)
{
    return resolve(stream) != stream || object_exists(STREAM, stream) ? CUDA_SUCCESS : CUDA_ERROR_INVALID_HANDLE;
}

bool stream_is_capturing(CUstream stream)
{
    return resolve(stream)->capture.graph != NULL;
}

CUcontext stream_context(CUstream stream)
{
    return resolve(stream)->context ?: current_context();
}

static struct device *device_of(CUstream stream)
{
    return stream_context(stream)->device;
}

static struct queue **queue_place(CUstream stream)
{
    CUstream resolved = resolve(stream);
    return resolved->is_non_blocking ? &resolved->queue : &device_of(stream)->queue;
}

struct queue *stream_queue(CUstream stream)
{
    struct queue **place = queue_place(stream);
    return *place = *place ?: device_new_queue(device_of(stream));
}

static struct ticket last_of(CUstream stream)
{
    return *queue_place(stream) == NULL ? (struct ticket){0} : timeline_last(*queue_place(stream));
}

struct release stream_release(CUstream stream)
{
    return (struct release){queue_place(stream), last_of(stream)};
}

CUgraph stream_captured_graph(CUstream stream)
{
    return resolve(stream)->capture.graph;
}

/* Returns a capturing stream for which `matches` holds, or NULL. */
static CUstream find_capture(bool matches(CUstream))
{
    if (capture_count == 0)
        return NULL;
    FOR_EACH(struct CUstream_st, stream, STREAM)
        if (stream->capture.graph != NULL && matches(stream))
            return stream;
    return per_thread.capture.graph != NULL && matches(&per_thread) ? &per_thread : NULL;
}

static CUresult invalidate(CUstream stream, CUresult error)
{
    if (stream == NULL)
        return CUDA_SUCCESS;
    stream->capture.is_invalidated = true;
    return error;
}

static bool blocks_legacy_stream(CUstream stream)
{
    return !stream->is_non_blocking && (stream->context == NULL || stream->context == current_context());
}

static CUstreamCaptureMode thread_mode(void)
{
    return (CUstreamCaptureMode)(uintptr_t)pthread_getspecific(mode_key);
}

static bool prohibits_unsafe_calls(CUstream stream)
{
    if (pthread_equal(stream->capture.thread, pthread_self()))
        return thread_mode() != CU_STREAM_CAPTURE_MODE_RELAXED && stream->capture.mode != CU_STREAM_CAPTURE_MODE_RELAXED;
    return thread_mode() == CU_STREAM_CAPTURE_MODE_GLOBAL && stream->capture.mode == CU_STREAM_CAPTURE_MODE_GLOBAL;
}

CUresult capture_check_unsafe_call(void)
{
    return invalidate(find_capture(prohibits_unsafe_calls), CUDA_ERROR_STREAM_CAPTURE_UNSUPPORTED);
}

CUresult stream_check_usable(CUstream stream)
{
    if (is_legacy(stream))
        return invalidate(find_capture(blocks_legacy_stream), CUDA_ERROR_STREAM_CAPTURE_IMPLICIT);
    return resolve(stream)->capture.is_invalidated ? CUDA_ERROR_STREAM_CAPTURE_INVALIDATED : CUDA_SUCCESS;
}

CUresult stream_submit(CUstream stream, struct CUgraphNode_st step)
{
    REQUIRE(stream_check_usable(stream));
    if (stream_is_capturing(stream))
        return graph_append(resolve(stream)->capture.graph, step), CUDA_SUCCESS;
    if (step.type == CU_GRAPH_NODE_TYPE_MEM_FREE)
        return memory_free(step.address, stream_release(stream));
    REQUIRE(context_prepare_launch(stream_context(stream), &step));
    kernel_run(stream, &step);
    return CUDA_SUCCESS;
}

static CUresult reject_if_capturing(CUstream stream)
{
    return stream_is_capturing(stream) ? invalidate(resolve(stream), CUDA_ERROR_STREAM_CAPTURE_UNSUPPORTED) : CUDA_SUCCESS;
}

CUresult capture_check_context(CUcontext context)
{
    FOR_EACH(struct CUstream_st, stream, STREAM)
        if (stream->context == context)
            REQUIRE(reject_if_capturing(stream));
    return context == current_context() ? reject_if_capturing(CU_STREAM_PER_THREAD) : CUDA_SUCCESS;
}

/* Waiting for a capturing stream is an error that also spoils the capture. */
static CUresult check_not_capturing(CUstream stream)
{
    REQUIRE(stream_check(stream));
    REQUIRE(reject_if_capturing(stream));
    REQUIRE(stream_check_usable(stream));
    return capture_check_unsafe_call();
}

EXPORT CUresult cuThreadExchangeStreamCaptureMode(CUstreamCaptureMode *mode)
{
    ENTER(mode != NULL && *mode <= CU_STREAM_CAPTURE_MODE_RELAXED);
    CUstreamCaptureMode before = thread_mode();
    pthread_setspecific(mode_key, (void *)(uintptr_t)*mode);
    *mode = before;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuStreamCreate(CUstream *stream, unsigned flags)
{
    ENTER_CONTEXT(stream != NULL && flags <= 1);
    *stream = object_new(STREAM, sizeof **stream);
    (*stream)->context = current_context();
    (*stream)->is_non_blocking = flags == CU_STREAM_NON_BLOCKING;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuStreamDestroy_v2(CUstream stream)
{
    ENTER(true);
    REQUIRE_HANDLE(STREAM, stream);
    if (stream->queue != NULL)
        timeline_release_queue(stream->queue);
    object_free(STREAM, stream);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuStreamGetCtx(CUstream stream, CUcontext *context)
{
    ENTER_CONTEXT(context != NULL);
    REQUIRE(stream_check(stream));
    if (atoi(driver_state()->driver_version) < FIRST_BRANCH_WITH_CONTEXT_IN_CAPTURE)
        REQUIRE(reject_if_capturing(stream));
    *context = stream_context(stream);
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuStreamGetCtx, (CUstream stream, CUcontext *context), stream, context)

EXPORT CUresult cuStreamGetDevice(CUstream stream, CUdevice *ordinal)
{
    ENTER_CONTEXT(ordinal != NULL);
    REQUIRE(stream_check(stream));
    REQUIRE(reject_if_capturing(stream));
    *ordinal = device_ordinal(device_of(stream));
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuStreamGetDevice, (CUstream stream, CUdevice *ordinal), stream, ordinal)

EXPORT CUresult cuStreamSynchronize(CUstream stream)
{
    ENTER_CONTEXT(true);
    REQUIRE(check_not_capturing(stream));
    return device_wait_for(device_of(stream), last_of(stream));
}
EXPORT PER_THREAD(cuStreamSynchronize, (CUstream stream), stream)

EXPORT CUresult cuStreamQuery(CUstream stream)
{
    ENTER_CONTEXT(true);
    REQUIRE(check_not_capturing(stream));
    return timeline_ran(last_of(stream)) ? device_of(stream)->failure : CUDA_ERROR_NOT_READY;
}
EXPORT PER_THREAD(cuStreamQuery, (CUstream stream), stream)

EXPORT CUresult cuStreamBeginCapture_v2(CUstream stream, CUstreamCaptureMode mode)
{
    ENTER_CONTEXT(mode <= CU_STREAM_CAPTURE_MODE_RELAXED);
    REQUIRE(stream_check(stream));
    if (is_legacy(stream) || stream_is_capturing(stream))
        return is_legacy(stream) ? CUDA_ERROR_STREAM_CAPTURE_UNSUPPORTED : CUDA_ERROR_ILLEGAL_STATE;
    resolve(stream)->capture = (struct capture){.graph = graph_new(), .mode = mode, .thread = pthread_self()};
    capture_count++;
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuStreamBeginCapture_v2, (CUstream stream, CUstreamCaptureMode mode), stream, mode)

EXPORT CUresult cuStreamBeginCapture(CUstream stream)
{
    return cuStreamBeginCapture_v2(stream, CU_STREAM_CAPTURE_MODE_GLOBAL);
}
EXPORT PER_THREAD(cuStreamBeginCapture, (CUstream stream), stream)

EXPORT CUresult cuStreamEndCapture(CUstream stream, CUgraph *graph)
{
    ENTER_CONTEXT(graph != NULL);
    REQUIRE(stream_check(stream));
    struct capture ended = resolve(stream)->capture;
    resolve(stream)->capture = (struct capture){0};
    capture_count -= ended.graph != NULL;
    *graph = ended.is_invalidated ? NULL : ended.graph;
    if (!ended.is_invalidated)
        return ended.graph != NULL ? CUDA_SUCCESS : CUDA_ERROR_ILLEGAL_STATE;
    graph_delete(ended.graph);
    return CUDA_ERROR_STREAM_CAPTURE_INVALIDATED;
}
EXPORT PER_THREAD(cuStreamEndCapture, (CUstream stream, CUgraph *graph), stream, graph)

/* The mock's graphs are sequences, so it reports no dependencies. */
EXPORT CUresult cuStreamGetCaptureInfo_v2(CUstream stream, CUstreamCaptureStatus *status, cuuint64_t *id, CUgraph *graph,
                                          const CUgraphNode **dependencies, size_t *dependency_count)
{
    ENTER_CONTEXT(status != NULL);
    REQUIRE(stream_check(stream));
    if (is_legacy(stream) && find_capture(blocks_legacy_stream) != NULL)
        return CUDA_ERROR_STREAM_CAPTURE_IMPLICIT;
    *status = resolve(stream)->capture.is_invalidated ? CU_STREAM_CAPTURE_STATUS_INVALIDATED
              : stream_is_capturing(stream)           ? CU_STREAM_CAPTURE_STATUS_ACTIVE
                                                      : CU_STREAM_CAPTURE_STATUS_NONE;
    if (id != NULL)
        *id = (uintptr_t)resolve(stream)->capture.graph;
    if (graph != NULL)
        *graph = resolve(stream)->capture.graph;
    if (dependencies != NULL)
        *dependencies = NULL;
    if (dependency_count != NULL)
        *dependency_count = 0;
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuStreamGetCaptureInfo_v2, (CUstream stream, CUstreamCaptureStatus *status, cuuint64_t *id, CUgraph *graph,
                  const CUgraphNode **dependencies, size_t *count), stream, status, id, graph, dependencies, count)

EXPORT CUresult cuStreamGetCaptureInfo(CUstream stream, CUstreamCaptureStatus *status, cuuint64_t *id)
{
    return cuStreamGetCaptureInfo_v2(stream, status, id, NULL, NULL, NULL);
}
EXPORT PER_THREAD(cuStreamGetCaptureInfo, (CUstream stream, CUstreamCaptureStatus *status, cuuint64_t *id), stream, status, id)

EXPORT CUresult cuStreamGetCaptureInfo_v3(CUstream stream, CUstreamCaptureStatus *status, cuuint64_t *id, CUgraph *graph,
                                          const CUgraphNode **dependencies, const void **edges, size_t *dependency_count)
{
    if (edges != NULL)
        *edges = NULL;
    return cuStreamGetCaptureInfo_v2(stream, status, id, graph, dependencies, dependency_count);
}
EXPORT PER_THREAD(cuStreamGetCaptureInfo_v3, (CUstream stream, CUstreamCaptureStatus *status, cuuint64_t *id, CUgraph *graph,
                  const CUgraphNode **dependencies, const void **edges, size_t *count), stream, status, id, graph, dependencies, edges, count)

EXPORT CUresult cuStreamIsCapturing(CUstream stream, CUstreamCaptureStatus *status)
{
    return cuStreamGetCaptureInfo_v2(stream, status, NULL, NULL, NULL, NULL);
}
EXPORT PER_THREAD(cuStreamIsCapturing, (CUstream stream, CUstreamCaptureStatus *status), stream, status)
