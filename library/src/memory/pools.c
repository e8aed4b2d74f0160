/* The hooks for stream-ordered allocation. Only the growth of a pool counts, so reuse of its cache asks NVML nothing. */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/streams.h"
#include "memory/credit.h"
#include "memory/growth.h"
#include "share/membership.h"
#include "system/sizes.h"
#include "usage/admission.h"
#include "usage/books.h"
#include "usage/caches.h"
#include "usage/releases.h"

/* One call of the program. */
struct request {
    CUdeviceptr *address;
    size_t bytes;
    CUstream stream;
    bool is_per_thread;
    bool names_pool;
    CUmemoryPool pool;
    bool was_undone;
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
    releases_note(stream_of(request));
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

/* The driver grows a pool rather than wait for another stream's free, while the GPU has room. So this relies on the cache only if
 * the whole request does not fit, and all earlier frees have ended. */
static CUresult begin_warily(struct growth *growth)
{
    struct releases releases = releases_so_far(growth->share.device);
    growth->uncached_bytes = growth->requested_bytes;
    CUresult result = growth_begin(growth);
    if (result != CUDA_ERROR_OUT_OF_MEMORY || releases_count(&releases) > 0)
        return result;
    growth->uncached_bytes = 0;
    return growth_begin(growth);
}

static CUresult begin(const struct request *request, struct growth *growth)
{
    credit_settle();
    RETURN_ON_ERROR(find_pool(request, growth));
    if (growth->share.device == NO_DEVICE)
        return CUDA_SUCCESS;
    return caches_is_exportable(growth->pool) || request->was_undone ? begin_warily(growth) : growth_begin(growth);
}

/* The entry has no context, because a pool's memory outlives every context. */
static void book(const struct request *request, const struct share *share, enum counter counter)
{
    uint64_t key = *request->address;
    int slot = share->limits.slot;
    books_add((struct entry){.book = BOOK_ADDRESSES, .key = key, .slot = slot, .counter = counter, .bytes = request->bytes});
}

/* The entry also makes the free note its release. Allocations under a credit save that cost, so a denial can overlook about one
 * credit's worth of frees. */
static CUresult confirm(struct request *request, struct growth *growth)
{
    book(request, &growth->share, COUNTER_RESIDENT);
    bool fits = growth_confirm(growth);
    uint64_t used_bytes = size_sum(growth->used_bytes_before, request->bytes);
    if (!fits || (growth->grown_bytes == 0 && credit_grant(&growth->share, request->pool, used_bytes)))
        books_release(BOOK_ADDRESSES, *request->address, &(struct entry){0});
    if (fits)
        return CUDA_SUCCESS;
    undo(request);
    request->was_undone = true;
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
    book(request, &share, COUNTER_MANAGED);
    admission_end(&share, request->bytes);
    return CUDA_SUCCESS;
}

static CUresult attempt(struct request *request)
{
    struct growth growth = {.requested_bytes = request->bytes};
    CUstreamCaptureMode mode = capture_relax();
    CUresult result = begin(request, &growth);
    capture_restore(mode);
    RETURN_ON_ERROR(result);

    bool is_on_gpu = growth.share.device != NO_DEVICE;
    result = call_driver(request);

    mode = capture_relax();
    if (result == CUDA_SUCCESS)
        result = is_on_gpu ? confirm(request, &growth) : count_if_managed(request);
    if (is_on_gpu)
        growth_end(&growth);
    capture_restore(mode);
    return result;
}

static CUresult allocate(struct request request)
{
    /* In a capture, the call only adds a node, which graphs.c checks at the launch. */
    if (credit_spend(request.pool, request.bytes) || stream_is_capturing(stream_of(&request)))
        return call_driver(&request);
    CUresult result = attempt(&request);
    return request.was_undone ? attempt(&request) : result;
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
    CUdevice device = location_device(properties->allocType, properties->location);
    caches_add_pool(*pool, device, properties->handleTypes != 0);
    return CUDA_SUCCESS;
}

CUresult cuMemPoolDestroy(CUmemoryPool pool)
{
    CUstreamCaptureMode mode = capture_relax();
    credit_settle(); /* A pool of another kind may get the same handle. */
    CUdevice device = caches_device_of(pool);
    bool is_exportable = caches_is_exportable(pool);
    capture_restore(mode);
    caches_remove_pool(pool);
    CUresult result = cuda()->cuMemPoolDestroy(pool);
    if (result != CUDA_SUCCESS && device != NO_DEVICE)
        caches_add_pool(pool, device, is_exportable);
    return result;
}
