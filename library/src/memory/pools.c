/* The hooks for stream-ordered allocation. Only the growth of a pool counts, so reuse of its cache asks NVML nothing. */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/streams.h"
#include "memory/credit.h"
#include "share/membership.h"
#include "system/sizes.h"
#include "usage/admission.h"
#include "usage/books.h"
#include "usage/caches.h"

/* One call of the program. */
struct request {
    CUdeviceptr *address;
    size_t bytes;
    CUstream stream;
    bool is_per_thread;
    bool names_pool;
    CUmemoryPool pool;
    bool has_waited; /* for its stream, after a denial */
};

/* What is known about a pool before the call. */
struct growth {
    struct share share;
    CUmemoryPool pool;
    uint64_t requested_bytes;
    uint64_t pool_bytes_before;
    uint64_t expected_bytes;
};

static CUresult call_driver(const struct request *request)
{
    const struct cuda_functions *driver = cuda();
    if (request->names_pool && request->is_per_thread)
        return driver->cuMemAllocFromPoolAsync_ptsz(request->address, request->bytes, request->pool, request->stream);
    if (request->names_pool)
        return driver->cuMemAllocFromPoolAsync(request->address, request->bytes, request->pool, request->stream);
    if (request->is_per_thread)
        return driver->cuMemAllocAsync_ptsz(request->address, request->bytes, request->stream);
    return driver->cuMemAllocAsync(request->address, request->bytes, request->stream);
}

static CUstream stream_of(const struct request *request)
{
    return request->is_per_thread ? stream_per_thread(request->stream) : request->stream;
}

static void undo(const struct request *request)
{
    cuda()->cuMemFreeAsync(*request->address, stream_of(request));
    *request->address = 0;
}

/* Finds the pool, and its share. The share's device is NO_DEVICE if the pool holds no memory of a GPU. */
static CUresult find_pool(const struct request *request, struct growth *growth)
{
    CUdevice device = NO_DEVICE;
    if (request->names_pool) {
        growth->pool = request->pool;
        device = caches_device_of(request->pool);
    } else {
        RETURN_ON_ERROR(stream_device(stream_of(request), &device));
        RETURN_ON_ERROR(cuda()->cuDeviceGetMemPool(&growth->pool, device));
    }
    growth->share.device = device;
    return device == NO_DEVICE ? CUDA_SUCCESS : share_of_device(device, &growth->share);
}

static uint64_t least_growth(void *argument)
{
    struct growth *growth = argument;
    struct cache_size size = caches_size(growth->share.device, growth->pool);
    growth->pool_bytes_before = size.reserved_bytes;
    return size_left(growth->requested_bytes, size_left(size.reserved_bytes, size.used_bytes));
}

static CUresult reserve(const struct request *request, struct growth *growth)
{
    credit_settle();
    RETURN_ON_ERROR(find_pool(request, growth));
    if (growth->share.device == NO_DEVICE)
        return CUDA_SUCCESS;
    return admission_reserve_growth(&growth->share, least_growth, growth, &growth->expected_bytes);
}

/* A pool grows in steps, and by more if it is fragmented. Only a denial waits for the stream, until the memory can be returned.
 */
static CUresult confirm(struct request *request, const struct growth *growth)
{
    const struct share *share = &growth->share;
    uint64_t pool_bytes = caches_reserved_bytes(share->device, growth->pool);
    caches_count(share, growth->pool, pool_bytes);
    if (pool_bytes == growth->pool_bytes_before)
        credit_grant(share, request->pool);
    admission_end(share, growth->expected_bytes);
    uint64_t unexpected_bytes = size_left(pool_bytes, growth->pool_bytes_before + growth->expected_bytes);
    if (unexpected_bytes == 0 || admission_confirm(share, unexpected_bytes, ALLOW_POOL_STEP))
        return CUDA_SUCCESS;
    undo(request);
    request->has_waited = stream_wait(stream_of(request));
    caches_trim(share);
    return CUDA_ERROR_OUT_OF_MEMORY;
}

/* CUDA 13 has pools of managed memory. That takes nothing from a GPU until it is used, so it can be checked afterwards. */
static CUresult count_if_managed(const struct request *request)
{
    unsigned is_managed = 0;
    cuda()->cuPointerGetAttribute(&is_managed, CU_POINTER_ATTRIBUTE_IS_MANAGED, *request->address);
    CUdevice device = NO_DEVICE;
    if (!is_managed || stream_device(stream_of(request), &device) != CUDA_SUCCESS)
        return CUDA_SUCCESS;
    struct share share;
    CUresult result = share_of_device(device, &share);
    if (result == CUDA_SUCCESS)
        result = admission_reserve(&share, request->bytes, ALLOW_MANAGED);
    if (result != CUDA_SUCCESS) {
        undo(request);
        return result;
    }
    struct entry entry = books_entry(&share, BOOK_ADDRESSES, *request->address, request->bytes);
    entry.counter = COUNTER_MANAGED;
    entry.context = nullptr; /* A pool's memory outlives every context. */
    books_add(entry);
    admission_end(&share, request->bytes);
    return CUDA_SUCCESS;
}

static CUresult attempt(struct request *request)
{
    struct growth growth = {.requested_bytes = request->bytes};
    CUstreamCaptureMode mode = capture_relax();
    CUresult result = reserve(request, &growth);
    capture_restore(mode);
    RETURN_ON_ERROR(result);

    bool is_on_gpu = growth.share.device != NO_DEVICE;
    result = call_driver(request);
    if (result != CUDA_SUCCESS) {
        if (is_on_gpu)
            admission_end(&growth.share, growth.expected_bytes);
        return result;
    }

    mode = capture_relax();
    result = is_on_gpu ? confirm(request, &growth) : count_if_managed(request);
    capture_restore(mode);
    return result;
}

static CUresult allocate(struct request request)
{
    /* In a capture, the call only adds a node, which graphs.c checks at the launch. */
    if (credit_spend(request.pool, request.bytes) || stream_is_capturing(stream_of(&request)))
        return call_driver(&request);
    CUresult result = attempt(&request);
    /* The wait has completed the stream's earlier frees, so the request may fit now. */
    return request.has_waited ? attempt(&request) : result;
}

CUresult cuMemAllocAsync(CUdeviceptr *address, size_t bytes, CUstream stream)
{
    return allocate((struct request){.address = address, .bytes = bytes, .stream = stream});
}

CUresult cuMemAllocAsync_ptsz(CUdeviceptr *address, size_t bytes, CUstream stream)
{
    return allocate((struct request){.address = address, .bytes = bytes, .stream = stream, .is_per_thread = true});
}

CUresult cuMemAllocFromPoolAsync(CUdeviceptr *address, size_t bytes, CUmemoryPool pool, CUstream stream)
{
    return allocate((struct request){.address = address, .bytes = bytes, .stream = stream, .names_pool = true, .pool = pool});
}

CUresult cuMemAllocFromPoolAsync_ptsz(CUdeviceptr *address, size_t bytes, CUmemoryPool pool, CUstream stream)
{
    return allocate((struct request){
        .address = address, .bytes = bytes, .stream = stream, .is_per_thread = true, .names_pool = true, .pool = pool});
}

CUresult cuMemPoolCreate(CUmemoryPool *pool, const CUmemPoolProps *properties)
{
    RETURN_ON_ERROR(cuda()->cuMemPoolCreate(pool, properties));
    /* Without a row, the pool would stay unknown, and so unlimited. */
    membership_join();
    caches_add_pool(*pool, location_device(properties->allocType, properties->location));
    return CUDA_SUCCESS;
}

CUresult cuMemPoolDestroy(CUmemoryPool pool)
{
    CUstreamCaptureMode mode = capture_relax();
    credit_settle(); /* A pool of another kind may get the same handle. */
    CUdevice device = caches_device_of(pool);
    capture_restore(mode);
    caches_remove_pool(pool);
    CUresult result = cuda()->cuMemPoolDestroy(pool);
    if (result != CUDA_SUCCESS && device != NO_DEVICE)
        caches_add_pool(pool, device);
    return result;
}
