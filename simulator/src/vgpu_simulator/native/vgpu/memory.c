/* Enforces the memory limit on each allocation route but that of graphs. Above the resident part of an oversubscribed share, plain,
 * pitched and async allocations become managed memory, and the others fail.
 *
 * Source of the behaviour: vgpu-manager library/src/cuda_hook.c.
 */
#include "control.h"

static CUresult allocate_managed(CUdevice device, CUdeviceptr *address, size_t bytes, unsigned flags)
{
    REQUIRE(CUDA(cuMemAllocManaged, address, bytes, flags));
    struct vgpu_slot slot = cuda_slot(device);
    if (!has_defect("managed-unlimited") && !(flags == CU_MEM_ATTACH_HOST && has_defect("host-managed-unlimited")))
        managed_add(slot.uuid, *address, bytes);
    return CUDA_SUCCESS;
}

CUresult check_resident(CUdevice device, size_t bytes)
{
    REQUIRE(check_share(device, bytes));
    return has_defect("oversubscription-skips-vmm") || fits_resident(device, bytes) ? CUDA_SUCCESS : CUDA_ERROR_OUT_OF_MEMORY;
}

/* What `pool` must take from the device for an allocation, beyond the memory that it has cached. */
static size_t pool_growth(CUmemoryPool pool, size_t bytes)
{
    cuuint64_t reserved = 0, used = 0;
    if (has_defect("pool-cache-counted") || CUDA(cuMemPoolGetAttribute, pool, CU_MEMPOOL_ATTR_RESERVED_MEM_CURRENT, &reserved) ||
        CUDA(cuMemPoolGetAttribute, pool, CU_MEMPOOL_ATTR_USED_MEM_CURRENT, &used))
        return bytes;
    return bytes > reserved - used ? bytes - (reserved - used) : 0;
}

bool is_capturing(CUstream stream)
{
    CUstreamCaptureStatus status = CU_STREAM_CAPTURE_STATUS_NONE;
    CUDA(cuStreamIsCapturing, stream, &status);
    return status != CU_STREAM_CAPTURE_STATUS_NONE;
}

static CUresult finish_async(CUstream stream)
{
    return has_defect("async-synchronizes") && !is_capturing(stream) ? CUDA(cuStreamSynchronize, stream) : CUDA_SUCCESS;
}

HOOK CUresult cuMemAlloc_v2(CUdeviceptr *address, size_t bytes)
{
    CUdevice device;
    REQUIRE(CUDA(cuCtxGetDevice, &device));
    REQUIRE(check_share(device, bytes));
    if (!fits_resident(device, bytes))
        return allocate_managed(device, address, bytes, CU_MEM_ATTACH_GLOBAL);
    return CUDA(cuMemAlloc_v2, address, bytes);
}

HOOK CUresult cuMemAllocPitch_v2(CUdeviceptr *address, size_t *pitch, size_t width, size_t height, unsigned element_bytes)
{
    CUdevice device;
    size_t bytes = product(pitch_of(width), height);
    REQUIRE(CUDA(cuCtxGetDevice, &device));
    if (!has_defect("pitch-unlimited"))
        REQUIRE(check_share(device, bytes));
    if (pitch == NULL || fits_resident(device, bytes))
        return CUDA(cuMemAllocPitch_v2, address, pitch, width, height, element_bytes);
    *pitch = pitch_of(width);
    return allocate_managed(device, address, bytes, CU_MEM_ATTACH_GLOBAL);
}

HOOK CUresult cuMemAllocManaged(CUdeviceptr *address, size_t bytes, unsigned flags)
{
    CUdevice device;
    REQUIRE(CUDA(cuCtxGetDevice, &device));
    if (!has_defect("managed-unlimited"))
        REQUIRE(check_share(device, bytes));
    return allocate_managed(device, address, bytes, flags);
}

/* The defect needs to see the usage before it falls. */
static void before_free(void)
{
    CUdevice device;
    if (has_defect("free-not-counted") && CUDA(cuCtxGetDevice, &device) == CUDA_SUCCESS)
        check_share(device, 0);
}

HOOK CUresult cuMemFree_v2(CUdeviceptr address)
{
    before_free();
    managed_remove(address);
    return CUDA(cuMemFree_v2, address);
}

HOOK CUresult cuMemAllocAsync(CUdeviceptr *address, size_t bytes, CUstream stream)
{
    CUdevice device;
    CUmemoryPool pool;
    REQUIRE(CUDA(cuCtxGetDevice, &device));
    bool is_captured = is_capturing(stream);
    size_t growth = is_captured || CUDA(cuDeviceGetMemPool, &pool, device) ? bytes : pool_growth(pool, bytes);
    if (is_captured || !has_defect("async-unlimited"))
        REQUIRE(check_share(device, growth));
    if (!is_captured && !fits_resident(device, growth)) {
        REQUIRE(check_share(device, bytes));
        return allocate_managed(device, address, bytes, CU_MEM_ATTACH_GLOBAL);
    }
    REQUIRE(CUDA(cuMemAllocAsync, address, bytes, stream));
    return finish_async(stream);
}
HOOK PER_THREAD(cuMemAllocAsync, (CUdeviceptr *address, size_t bytes, CUstream stream), address, bytes, stream)

HOOK CUresult cuMemAllocFromPoolAsync(CUdeviceptr *address, size_t bytes, CUmemoryPool pool, CUstream stream)
{
    CUdevice device;
    REQUIRE(CUDA(cuCtxGetDevice, &device));
    if (!has_defect("pool-unlimited"))
        REQUIRE(check_resident(device, pool_growth(pool, bytes)));
    REQUIRE(CUDA(cuMemAllocFromPoolAsync, address, bytes, pool, stream));
    return finish_async(stream);
}
HOOK PER_THREAD(cuMemAllocFromPoolAsync, (CUdeviceptr *address, size_t bytes, CUmemoryPool pool, CUstream stream), address, bytes,
                pool, stream)

HOOK CUresult cuMemFreeAsync(CUdeviceptr address, CUstream stream)
{
    before_free();
    return managed_remove(address) ? CUDA(cuMemFree_v2, address) : CUDA(cuMemFreeAsync, address, stream);
}
HOOK PER_THREAD(cuMemFreeAsync, (CUdeviceptr address, CUstream stream), address, stream)

HOOK CUresult cuMemCreate(CUmemGenericAllocationHandle *handle, size_t bytes, const CUmemAllocationProp *properties,
                          unsigned long long flags)
{
    CUdevice device;
    bool is_on_device = properties != NULL && properties->location.type == CU_MEM_LOCATION_TYPE_DEVICE;
    if (is_on_device && !has_defect("vmm-unlimited") && CUDA(cuDeviceGet, &device, properties->location.id) == CUDA_SUCCESS)
        REQUIRE(check_resident(device, bytes));
    return CUDA(cuMemCreate, handle, bytes, properties, flags);
}

/* The real library takes a channel's size in bits for bytes, and multiplies by a depth of 0. */
static CUresult check_array(const CUDA_ARRAY3D_DESCRIPTOR *shape)
{
    CUdevice device;
    REQUIRE(CUDA(cuCtxGetDevice, &device));
    if (has_defect("array-unlimited"))
        return CUDA_SUCCESS;
    return check_resident(device, product(array_bytes(shape), has_defect("array-overcounted") ? 8 : 1));
}

HOOK CUresult cuArray3DCreate_v2(CUarray *array, const CUDA_ARRAY3D_DESCRIPTOR *shape)
{
    if (shape != NULL && !(shape->Depth == 0 && has_defect("array-2d-unlimited")))
        REQUIRE(check_array(shape));
    return CUDA(cuArray3DCreate_v2, array, shape);
}

HOOK CUresult cuArrayCreate_v2(CUarray *array, const CUDA_ARRAY_DESCRIPTOR *flat)
{
    if (flat != NULL)
        REQUIRE(check_array(&(CUDA_ARRAY3D_DESCRIPTOR){flat->Width, flat->Height, 0, flat->Format, flat->NumChannels, 0}));
    return CUDA(cuArrayCreate_v2, array, flat);
}

/* The size of a context is known only once it exists. The primary context is never refused. */
static CUresult keep_if_it_fits(CUcontext context, CUdevice device)
{
    if (has_defect("context-unlimited") || check_share(device, 1) == CUDA_SUCCESS)
        return CUDA_SUCCESS;
    CUDA(cuCtxDestroy_v2, context);
    return CUDA_ERROR_OUT_OF_MEMORY;
}

HOOK CUresult cuCtxCreate_v2(CUcontext *context, unsigned flags, CUdevice device)
{
    REQUIRE(CUDA(cuCtxCreate_v2, context, flags, device));
    return keep_if_it_fits(*context, device);
}

HOOK CUresult cuCtxCreate_v3(CUcontext *context, void *affinities, int count, unsigned flags, CUdevice device)
{
    REQUIRE(CUDA(cuCtxCreate_v3, context, affinities, count, flags, device));
    return keep_if_it_fits(*context, device);
}

HOOK CUresult cuCtxCreate_v4(CUcontext *context, void *parameters, unsigned flags, CUdevice device)
{
    REQUIRE(CUDA(cuCtxCreate_v4, context, parameters, flags, device));
    return keep_if_it_fits(*context, device);
}

HOOK CUresult cuCtxSetLimit(CUlimit limit, size_t bytes)
{
    CUdevice device;
    size_t before = 0;
    REQUIRE(CUDA(cuCtxGetDevice, &device));
    CUDA(cuCtxGetLimit, &before, limit);
    if (limit == CU_LIMIT_MALLOC_HEAP_SIZE && bytes > before && !has_defect("heap-unlimited"))
        REQUIRE(check_resident(device, bytes - before));
    return CUDA(cuCtxSetLimit, limit, bytes);
}
