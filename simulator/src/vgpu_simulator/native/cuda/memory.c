/* Plain, pitched and managed memory, arrays, and copies. Managed memory is on the GPU only after cuMemsetD8, and denies no allocation. */
#include "driver.h"
#include "ledger.h"

#include <string.h>
#include <sys/mman.h>

enum { MEMSET_BYTES = 16 << 20 };

struct block *block_new(enum kind kind, size_t bytes)
{
    void *address = mmap(NULL, whole_pages(bytes), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (address == MAP_FAILED)
        return NULL;
    struct block *block = object_new(kind, sizeof *block);
    *block = (struct block){.address = (uintptr_t)address, .bytes = bytes};
    return block;
}

void block_delete(enum kind kind, struct block *block)
{
    munmap((void *)block->address, whole_pages(block->bytes));
    object_free(kind, block);
}

struct block *block_at(CUdeviceptr address)
{
    FOR_EACH(struct block, block, BLOCK)
        if (address - block->address < block->bytes)
            return block;
    return NULL;
}

/* Adjacent mappings of cuMemMap form one range. */
void *memory_on_host(CUdeviceptr address, size_t bytes)
{
    const struct block *block;
    for (CUdeviceptr at = address; at - address < bytes; at = block->address + block->bytes)
        if ((block = block_at(at)) == NULL || !block->is_accessible || (at != address && block->maps == NULL))
            return NULL;
    return (void *)address;
}

static CUresult allocate(enum kind kind, size_t bytes, bool is_managed, struct block **result)
{
    struct block *block = block_new(kind, bytes);
    if (block == NULL)
        return CUDA_ERROR_OUT_OF_MEMORY;
    CUresult status = is_managed ? CUDA_SUCCESS : memory_take(current_context()->device, whole_pages(bytes));
    if (status != CUDA_SUCCESS) {
        block_delete(kind, block);
        return status;
    }
    block->context = current_context();
    block->is_managed = is_managed;
    block->is_accessible = true;
    *result = block;
    return CUDA_SUCCESS;
}

/* Before it fails, the driver trims the process's pools, and the memory of its graphs although they can run again. Source: cuMemAlloc
 * on an H200 with driver 580.178.04. */
static CUresult allocate_linear(CUdeviceptr *address, size_t bytes, bool is_managed)
{
    struct block *block;
    CUresult status = allocate(BLOCK, bytes, is_managed, &block);
    if (status == CUDA_ERROR_OUT_OF_MEMORY && !is_managed) {
        pools_trim(current_context()->device);
        graph_memory_trim(current_context()->device);
        status = allocate(BLOCK, bytes, is_managed, &block);
    }
    REQUIRE(status);
    *address = block->address;
    return CUDA_SUCCESS;
}

static void set_resident(struct block *block, bool is_resident)
{
    if (!block->is_managed || block->is_resident == is_resident)
        return;
    struct device *device = block->context->device;
    uint64_t mib = whole_pages(block->bytes) >> 20;
    device->managed_mib = is_resident ? device->managed_mib + mib : device->managed_mib - mib;
    block->is_resident = is_resident;
    ledger_hold_managed(device->gpu->minor, device->managed_mib);
}

static void release(enum kind kind, struct block *block)
{
    set_resident(block, false);
    memory_return(block->context->device, block->is_managed ? 0 : whole_pages(block->bytes));
    block_delete(kind, block);
}

CUresult memory_free(CUdeviceptr address, struct release when)
{
    struct block *block = block_at(address);
    REQUIRE_VALUE(block != NULL && block->address == address && block->is_accessible && block->maps == NULL);
    if (block->is_of_graph)
        graph_memory_free(block, when);
    else if (block->pool != NULL)
        pool_return(block, when);
    else
        release(BLOCK, block);
    return CUDA_SUCCESS;
}

void memory_free_all(CUcontext context)
{
    for (enum kind kind = BLOCK; kind <= ARRAY; kind++)
        FOR_EACH(struct block, block, kind)
            if (block->context == context)
                release(kind, block);
}

EXPORT CUresult cuMemAlloc_v2(CUdeviceptr *address, size_t bytes)
{
    ENTER_CONTEXT(address != NULL && bytes > 0);
    REQUIRE(capture_check_unsafe_call());
    return allocate_linear(address, bytes, false);
}

EXPORT CUresult cuMemAllocPitch_v2(CUdeviceptr *address, size_t *pitch, size_t width, size_t height, unsigned element_bytes)
{
    bool is_element = element_bytes == 4 || element_bytes == 8 || element_bytes == 16;
    ENTER_CONTEXT(address != NULL && pitch != NULL && width > 0 && height > 0 && is_element);
    REQUIRE(capture_check_unsafe_call());
    *pitch = pitch_of(width);
    return allocate_linear(address, product(*pitch, height), false);
}

EXPORT CUresult cuMemAllocManaged(CUdeviceptr *address, size_t bytes, unsigned flags)
{
    ENTER_CONTEXT(address != NULL && bytes > 0 && (flags == CU_MEM_ATTACH_GLOBAL || flags == CU_MEM_ATTACH_HOST));
    REQUIRE(capture_check_unsafe_call());
    return allocate_linear(address, bytes, true);
}

EXPORT CUresult cuMemFree_v2(CUdeviceptr address)
{
    ENTER_CONTEXT(true);
    REQUIRE(capture_check_unsafe_call());
    if (address == 0)
        return CUDA_SUCCESS;
    REQUIRE(memory_free(address, (struct release){0}));
    pools_release_unused();
    return CUDA_SUCCESS;
}

EXPORT CUresult cuArray3DCreate_v2(CUarray *array, const CUDA_ARRAY3D_DESCRIPTOR *shape)
{
    struct block *block;
    ENTER_CONTEXT(array != NULL && array_bytes(shape) > 0);
    REQUIRE(capture_check_unsafe_call());
    REQUIRE(allocate(ARRAY, array_bytes(shape), false, &block));
    *array = (CUarray)block;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuArrayCreate_v2(CUarray *array, const CUDA_ARRAY_DESCRIPTOR *flat)
{
    REQUIRE_VALUE(flat != NULL);
    return cuArray3DCreate_v2(array, &(CUDA_ARRAY3D_DESCRIPTOR){flat->Width, flat->Height, 0, flat->Format, flat->NumChannels, 0});
}

EXPORT CUresult cuArrayDestroy(CUarray array)
{
    ENTER_CONTEXT(true);
    REQUIRE_HANDLE(ARRAY, array);
    release(ARRAY, (struct block *)array);
    return CUDA_SUCCESS;
}

/* Each level has half the width, height and depth of the one before. */
EXPORT CUresult cuMipmappedArrayCreate(CUmipmappedArray *array, const CUDA_ARRAY3D_DESCRIPTOR *shape, unsigned levels)
{
    ENTER_CONTEXT(array != NULL && array_bytes(shape) > 0);
    REQUIRE(capture_check_unsafe_call());
    CUDA_ARRAY3D_DESCRIPTOR level = *shape;
    size_t bytes = array_bytes(&level);
    for (unsigned i = 1; i < levels && level.Width > 1 && bytes < SIZE_MAX / 2; i++) {
        level = (CUDA_ARRAY3D_DESCRIPTOR){level.Width / 2, level.Height / 2, level.Depth / 2, level.Format, level.NumChannels, 0};
        bytes += array_bytes(&level);
    }
    struct block *block;
    REQUIRE(allocate(ARRAY, bytes, false, &block));
    *array = (CUmipmappedArray)block;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuMipmappedArrayDestroy(CUmipmappedArray array)
{
    return cuArrayDestroy((CUarray)array);
}

EXPORT CUresult cuPointerGetAttribute(void *value, CUpointer_attribute attribute, CUdeviceptr address)
{
    ENTER(value != NULL && attribute == CU_POINTER_ATTRIBUTE_IS_MANAGED && block_at(address) != NULL);
    *(unsigned *)value = block_at(address)->is_managed;
    return CUDA_SUCCESS;
}

static CUresult copy(void *to, const void *from, size_t bytes)
{
    REQUIRE_VALUE(to != NULL && from != NULL);
    memmove(to, from, bytes);
    return device_synchronize(current_context()->device);
}

EXPORT CUresult cuMemcpyHtoD_v2(CUdeviceptr to, const void *from, size_t bytes)
{
    ENTER_CONTEXT(true);
    return copy(memory_on_host(to, bytes), from, bytes);
}

EXPORT CUresult cuMemcpyDtoH_v2(void *to, CUdeviceptr from, size_t bytes)
{
    ENTER_CONTEXT(true);
    return copy(to, memory_on_host(from, bytes), bytes);
}

EXPORT CUresult cuMemcpyDtoD_v2(CUdeviceptr to, CUdeviceptr from, size_t bytes)
{
    ENTER_CONTEXT(true);
    return copy(memory_on_host(to, bytes), memory_on_host(from, bytes), bytes);
}

/* Only the first MEMSET_BYTES are set: a program that clears a whole GPU would otherwise exhaust the host's memory. */
EXPORT CUresult cuMemsetD8_v2(CUdeviceptr address, unsigned char value, size_t count)
{
    ENTER_CONTEXT(memory_on_host(address, count) != NULL);
    memset((void *)address, value, count < MEMSET_BYTES ? count : MEMSET_BYTES);
    if (count > 0)
        set_resident(block_at(address), true);
    return CUDA_SUCCESS;
}

/* The per-thread versions differ only in the stream that they wait for. */
EXPORT CUresult cuMemcpyHtoD_v2_ptds(CUdeviceptr to, const void *from, size_t bytes) __attribute__((alias("cuMemcpyHtoD_v2")));
EXPORT CUresult cuMemcpyDtoD_v2_ptds(CUdeviceptr to, CUdeviceptr from, size_t bytes) __attribute__((alias("cuMemcpyDtoD_v2")));
EXPORT CUresult cuMemsetD8_v2_ptds(CUdeviceptr address, unsigned char value, size_t count) __attribute__((alias("cuMemsetD8_v2")));

/* The enforcement library wraps both versions, and tells them apart by their addresses. */
EXPORT CUresult cuMemcpyDtoH_v2_ptds(void *to, CUdeviceptr from, size_t bytes)
{
    return cuMemcpyDtoH_v2(to, from, bytes);
}
