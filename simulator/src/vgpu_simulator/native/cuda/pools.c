/* Stream-ordered allocation. Source: the CUDA Programming Guide, "Stream-Ordered Memory Allocator", and cuda.h at cuMemPoolTrimTo.
 *
 * A pool keeps freed memory for reuse, and at a synchronization releases what exceeds its threshold. A stream can reuse its own
 * frees at once, and another stream's when that has reached them, or when the pool cannot grow. A free cannot be trimmed until a
 * synchronization has observed it. An exportable pool never shrinks.
 *
 * The driver has two choices, which are quirks here. With "busy-until-synchronized" it never notices by itself how far a stream
 * has come. With "frees-count-as-used" a pool reports a free as used until a synchronization.
 *
 * A pool grows by steps of $VGPU_MOCK_POOL_STEP_MIB, or else of its GPU's "pool_step_mib". Pools of host memory and managed memory take
 * none of a GPU.
 */
#include "driver.h"

#include <fcntl.h>
#include <stdlib.h>

struct CUmemPoolHandle_st {
    struct device *device;
    uint64_t reserved, used, release_threshold, max_size;
    uint64_t pending;  /* freed, but not observed */
    uint64_t unlisted; /* reserved, but in NVML's list only after the next synchronization or trim */
    bool is_on_host, is_managed, is_exportable;
    bool is_destroyed; /* it lasts until its last allocation is freed */
};

struct pending_free {
    CUmemoryPool pool;
    uint64_t bytes;
    struct release release;
};

bool release_is_over(struct release release)
{
    return release.stream == NULL || (!has_quirk("busy-until-synchronized") && timeline_ran(release.ticket));
}

static CUmemoryPool new_pool(struct device *device, uint64_t release_threshold)
{
    CUmemoryPool pool = object_new(POOL, sizeof *pool);
    *pool = (struct CUmemPoolHandle_st){.device = device, .release_threshold = release_threshold};
    return pool;
}

static CUmemoryPool default_pool(struct device *device)
{
    return device->default_pool = device->default_pool ?: new_pool(device, 0);
}

static CUmemoryPool current_pool(struct device *device)
{
    return device->current_pool ?: default_pool(device);
}

static bool is_pool(CUmemoryPool pool)
{
    return object_exists(POOL, pool) && !pool->is_destroyed;
}

static void trim(CUmemoryPool pool, uint64_t bytes_to_keep)
{
    if (pool->unlisted > 0 && memory_take(pool->device, pool->unlisted) == CUDA_SUCCESS)
        pool->unlisted = 0;
    uint64_t outstanding = pool->used + pool->pending;
    uint64_t kept = whole_pages(bytes_to_keep > outstanding ? bytes_to_keep : outstanding);
    if (kept >= pool->reserved || (pool->is_exportable && !pool->is_destroyed))
        return;
    memory_return(pool->device, pool->reserved - kept);
    pool->reserved = kept;
}

static void take_from(struct pending_free *pending, uint64_t bytes)
{
    pending->pool->pending -= bytes;
    if ((pending->bytes -= bytes) == 0)
        object_free(PENDING_FREE, pending);
}

void pools_release_unused(void)
{
    graph_memory_observe();
    FOR_EACH(struct pending_free, pending, PENDING_FREE)
        if (timeline_ran(pending->release.ticket))
            take_from(pending, pending->bytes);
    FOR_EACH(struct CUmemPoolHandle_st, pool, POOL) {
        trim(pool, pool->is_destroyed ? 0 : pool->release_threshold);
        if (pool->is_destroyed && pool->used + pool->pending == 0)
            object_free(POOL, pool);
    }
}

void pools_trim(struct device *device)
{
    FOR_EACH(struct CUmemPoolHandle_st, pool, POOL)
        if (pool->device == device)
            trim(pool, 0);
}

/* `stream` is NULL for the frees of all streams. */
static bool is_reusable(const struct pending_free *pending, CUmemoryPool pool, const void *stream)
{
    return pending->pool == pool && (stream == NULL || pending->release.stream == stream || release_is_over(pending->release));
}

/* Pending frees serve a request only as a whole, because the pool cannot move them. */
static bool reuse(CUmemoryPool pool, uint64_t bytes, const void *stream)
{
    uint64_t idle = pool->reserved - pool->used - pool->pending, reusable = 0;
    FOR_EACH(struct pending_free, pending, PENDING_FREE)
        reusable += is_reusable(pending, pool, stream) ? pending->bytes : 0;
    if (idle + reusable < bytes)
        return false;
    FOR_EACH(struct pending_free, pending, PENDING_FREE) {
        uint64_t taken = !is_reusable(pending, pool, stream) ? 0 : bytes < pending->bytes ? bytes : pending->bytes;
        bytes -= taken;
        take_from(pending, taken);
    }
    return true;
}

static CUresult grow(CUmemoryPool pool, uint64_t bytes)
{
    uint64_t step = (strtoull(getenv("VGPU_MOCK_POOL_STEP_MIB") ?: "0", NULL, 10) ?: pool->device->gpu->pool_step_mib) << 20;
    uint64_t needed = whole_pages(pool->used + pool->pending + bytes);
    needed = product(needed / step + (needed % step != 0), step);
    if (pool->max_size != 0 && needed > pool->max_size)
        return CUDA_ERROR_OUT_OF_MEMORY;
    if (has_quirk("pools-listed-late"))
        pool->unlisted += needed - pool->reserved;
    else
        REQUIRE(memory_take(pool->device, needed - pool->reserved));
    pool->reserved = needed;
    return CUDA_SUCCESS;
}

static CUresult pool_take(CUmemoryPool pool, struct block *block, CUstream stream)
{
    bool has_memory = pool->is_on_host || pool->is_managed || reuse(pool, block->bytes, stream_release(stream).stream);
    CUresult status = has_memory ? CUDA_SUCCESS : grow(pool, block->bytes);
    if (status != CUDA_SUCCESS && !reuse(pool, block->bytes, NULL))
        return status;
    pool->used += block->bytes;
    block->pool = pool;
    block->is_managed = pool->is_managed;
    block->is_accessible = true;
    return CUDA_SUCCESS;
}

void pool_return(struct block *block, struct release release)
{
    CUmemoryPool pool = block->pool;
    pool->used -= block->bytes;
    if (release.stream != NULL && !pool->is_on_host && !pool->is_managed) {
        struct pending_free *pending = object_new(PENDING_FREE, sizeof *pending);
        *pending = (struct pending_free){pool, block->bytes, release};
        pool->pending += block->bytes;
    }
    block_delete(BLOCK, block);
}

static CUresult allocate(CUdeviceptr *address, size_t bytes, CUmemoryPool pool, CUstream stream)
{
    REQUIRE(stream_check(stream));
    *address = 0;
    if (bytes == 0)
        return CUDA_SUCCESS;
    if (stream_is_capturing(stream)) {
        REQUIRE(graph_reserve(stream_captured_graph(stream), bytes, device_ordinal(pool->device), address));
        struct CUgraphNode_st step = {.type = CU_GRAPH_NODE_TYPE_MEM_ALLOC, .address = *address, .bytes = bytes};
        return stream_submit(stream, step);
    }
    struct block *block = block_new(BLOCK, bytes);
    if (block == NULL)
        return CUDA_ERROR_OUT_OF_MEMORY;
    CUresult status = pool_take(pool, block, stream);
    if (status == CUDA_SUCCESS)
        *address = block->address;
    else
        block_delete(BLOCK, block);
    return status;
}

/* The pool is that of the stream's device, whichever context is current. */
EXPORT CUresult cuMemAllocAsync(CUdeviceptr *address, size_t bytes, CUstream stream)
{
    ENTER_CONTEXT(address != NULL);
    REQUIRE(stream_check(stream));
    return allocate(address, bytes, current_pool(stream_context(stream)->device), stream);
}
EXPORT PER_THREAD(cuMemAllocAsync, (CUdeviceptr *address, size_t bytes, CUstream stream), address, bytes, stream)

EXPORT CUresult cuMemAllocFromPoolAsync(CUdeviceptr *address, size_t bytes, CUmemoryPool pool, CUstream stream)
{
    ENTER_CONTEXT(address != NULL && is_pool(pool));
    return allocate(address, bytes, pool, stream);
}
EXPORT PER_THREAD(cuMemAllocFromPoolAsync, (CUdeviceptr *address, size_t bytes, CUmemoryPool pool, CUstream stream), address, bytes,
                  pool, stream)

EXPORT CUresult cuMemFreeAsync(CUdeviceptr address, CUstream stream)
{
    ENTER_CONTEXT(true);
    REQUIRE(stream_check(stream));
    if (address == 0)
        return CUDA_SUCCESS;
    const struct block *block = block_at(address);
    REQUIRE_VALUE(block != NULL);
    if (block->is_managed && block->pool == NULL)
        return CUDA_ERROR_NOT_SUPPORTED;
    return stream_submit(stream, (struct CUgraphNode_st){.type = CU_GRAPH_NODE_TYPE_MEM_FREE, .address = address});
}
EXPORT PER_THREAD(cuMemFreeAsync, (CUdeviceptr address, CUstream stream), address, stream)

EXPORT CUresult cuDeviceGetDefaultMemPool(CUmemoryPool *pool, CUdevice ordinal)
{
    ENTER_DEVICE(ordinal, pool != NULL);
    REQUIRE(capture_check_unsafe_call());
    *pool = default_pool(device_at(ordinal));
    return CUDA_SUCCESS;
}

EXPORT CUresult cuDeviceGetMemPool(CUmemoryPool *pool, CUdevice ordinal)
{
    ENTER_DEVICE(ordinal, pool != NULL);
    REQUIRE(capture_check_unsafe_call());
    *pool = current_pool(device_at(ordinal));
    return CUDA_SUCCESS;
}

EXPORT CUresult cuDeviceSetMemPool(CUdevice ordinal, CUmemoryPool pool)
{
    ENTER_DEVICE(ordinal, is_pool(pool) && !pool->is_on_host && !pool->is_managed);
    REQUIRE_VALUE(pool->device == device_at(ordinal));
    pool->device->current_pool = pool;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuMemPoolCreate(CUmemoryPool *pool, const CUmemPoolProps *properties)
{
    ENTER(pool != NULL && properties != NULL);
    bool is_managed = properties->allocType == CU_MEM_ALLOCATION_TYPE_MANAGED && driver_state()->cuda_driver_version >= 13000;
    bool is_on_host = properties->location.type == CU_MEM_LOCATION_TYPE_HOST_NUMA;
    CUmemLocation location = whole_device(properties->location);
    struct device *device = device_at(is_on_host ? 0 : location.id);
    REQUIRE_VALUE(is_managed || properties->allocType == CU_MEM_ALLOCATION_TYPE_PINNED);
    REQUIRE_VALUE((is_on_host || location.type == CU_MEM_LOCATION_TYPE_DEVICE) && device != NULL);
    *pool = new_pool(device, 0);
    (*pool)->is_managed = is_managed;
    (*pool)->is_on_host = is_on_host;
    (*pool)->is_exportable = properties->handleTypes != 0;
    (*pool)->max_size = properties->maxSize;
    return CUDA_SUCCESS;
}

/* The descriptor stands for nothing, because the mock imports no pools. */
EXPORT CUresult cuMemPoolExportToShareableHandle(void *fd, CUmemoryPool pool, CUmemAllocationHandleType type, unsigned long long flags)
{
    ENTER(fd != NULL && is_pool(pool) && pool->is_exportable && type == CU_MEM_HANDLE_TYPE_POSIX_FILE_DESCRIPTOR && flags == 0);
    *(int *)fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    return *(int *)fd >= 0 ? CUDA_SUCCESS : CUDA_ERROR_OPERATING_SYSTEM;
}

EXPORT CUresult cuMemPoolDestroy(CUmemoryPool pool)
{
    ENTER(is_pool(pool) && pool != pool->device->default_pool);
    pool->is_destroyed = true;
    if (pool->device->current_pool == pool)
        pool->device->current_pool = NULL;
    trim(pool, 0);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuMemPoolTrimTo(CUmemoryPool pool, size_t bytes_to_keep)
{
    ENTER(is_pool(pool));
    REQUIRE(capture_check_unsafe_call());
    trim(pool, bytes_to_keep);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuMemPoolSetAttribute(CUmemoryPool pool, CUmemPool_attribute attribute, void *value)
{
    ENTER(is_pool(pool) && attribute == CU_MEMPOOL_ATTR_RELEASE_THRESHOLD && value != NULL);
    pool->release_threshold = *(cuuint64_t *)value;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuMemPoolGetAttribute(CUmemoryPool pool, CUmemPool_attribute attribute, void *value)
{
    ENTER(is_pool(pool) && value != NULL);
    REQUIRE(capture_check_unsafe_call());
    REQUIRE_VALUE(attribute < CU_MEMPOOL_ATTR_ALLOCATION_TYPE || driver_state()->cuda_driver_version >= 13050);
    switch (attribute) {
    case CU_MEMPOOL_ATTR_ALLOCATION_TYPE:
        return *(int *)value = pool->is_managed ? CU_MEM_ALLOCATION_TYPE_MANAGED : CU_MEM_ALLOCATION_TYPE_PINNED, CUDA_SUCCESS;
    case CU_MEMPOOL_ATTR_LOCATION_ID:
        return *(int *)value = device_ordinal(pool->device), CUDA_SUCCESS;
    case CU_MEMPOOL_ATTR_LOCATION_TYPE:
        return *(int *)value = pool->is_on_host ? CU_MEM_LOCATION_TYPE_HOST_NUMA : CU_MEM_LOCATION_TYPE_DEVICE, CUDA_SUCCESS;
    case CU_MEMPOOL_ATTR_RELEASE_THRESHOLD:
        return *(cuuint64_t *)value = pool->release_threshold, CUDA_SUCCESS;
    case CU_MEMPOOL_ATTR_RESERVED_MEM_CURRENT:
        return *(cuuint64_t *)value = pool->reserved, CUDA_SUCCESS;
    case CU_MEMPOOL_ATTR_USED_MEM_CURRENT:
        return *(cuuint64_t *)value = pool->used + (has_quirk("frees-count-as-used") ? pool->pending : 0), CUDA_SUCCESS;
    }
    return CUDA_ERROR_INVALID_VALUE;
}
