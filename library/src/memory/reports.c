/* The hooks that report a GPU's memory. They show the share as the GPU, so that programs size their caches to it.
 *
 * For a GPU without a share they give the driver's answer. Programs enumerate all devices, and a privileged container sees them
 * all.
 */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "share/ledger.h"
#include "share/share.h"
#include "usage/totals.h"
#include "usage/usage.h"

/* The driver allocates whole pages, and needs some of the GPU's free memory for its own tables. */
#define PAGE_BYTES (2 * MIB)
#define DRIVERS_SHARE_BYTES (4 * MIB)

/* Only an oversubscribed share can be larger than the GPU. */
static uint64_t shown_total(const struct limits *limits, uint64_t physical_bytes)
{
    return limits_is_oversubscribed(limits) ? limits->memory_bytes : size_min(totals_read(limits), physical_bytes);
}

/* Returns what one allocation can get. A borrower's limit is below its total while others have the memory. An oversubscribed
 * share gets managed memory where the GPU has no room. */
static uint64_t shown_free(const struct limits *limits, uint64_t used_bytes, uint64_t physical_free_bytes)
{
    uint64_t bytes = size_left(limits->memory_bytes, used_bytes);
    uint64_t on_gpu_bytes = size_left(physical_free_bytes, DRIVERS_SHARE_BYTES) / PAGE_BYTES * PAGE_BYTES;
    return limits_is_oversubscribed(limits) ? bytes : size_min(bytes, on_gpu_bytes);
}

CUresult cuDeviceTotalMem_v2(size_t *total, CUdevice device)
{
    RETURN_ON_ERROR(cuda()->cuDeviceTotalMem_v2(total, device));
    struct share share;
    if (share_of_device(device, &share) == CUDA_SUCCESS)
        *total = shown_total(&share.limits, *total);
    return CUDA_SUCCESS;
}

/* Either pointer may be null, as it is from OptiX. */
CUresult cuMemGetInfo_v2(size_t *available, size_t *total)
{
    struct share share;
    if (share_of_current_context(&share) != CUDA_SUCCESS)
        return cuda()->cuMemGetInfo_v2(available, total);
    size_t physical_available = 0;
    size_t physical_total = 0;
    RETURN_ON_ERROR(cuda()->cuMemGetInfo_v2(&physical_available, &physical_total));
    if (available != nullptr)
        *available = shown_free(&share.limits, usage_read(&share.limits).usage.total_bytes, physical_available);
    if (total != nullptr)
        *total = shown_total(&share.limits, physical_total);
    return CUDA_SUCCESS;
}

/* Replaces the driver's figures, and returns false for a GPU without a share. What others have is shown as reserved. */
static bool show_share(nvmlDevice_t gpu, nvmlMemory_v2_t *memory)
{
    char uuid[NVML_DEVICE_UUID_V2_BUFFER_SIZE];
    struct limits limits;
    if (nvml()->nvmlDeviceGetUUID(gpu, uuid, sizeof uuid) != NVML_SUCCESS || !limits_of_gpu(uuid, &limits))
        return false;
    memory->total = shown_total(&limits, memory->total);
    memory->used = size_min(usage_read(&limits).usage.total_bytes, memory->total);
    /* A borrower may have the memory of a share that is not in use, until a process of that share starts CUDA. */
    bool is_in_use = memory->used > 0 || ledger_own_row() != nullptr;
    memory->free =
        size_min(shown_free(&limits, memory->used, is_in_use ? memory->free : UINT64_MAX), memory->total - memory->used);
    memory->reserved = memory->total - memory->used - memory->free;
    return true;
}

/* This version counts reserved memory as used. */
nvmlReturn_t nvmlDeviceGetMemoryInfo(nvmlDevice_t gpu, nvmlMemory_t *memory)
{
    nvmlReturn_t result = nvml()->nvmlDeviceGetMemoryInfo(gpu, memory);
    if (result != NVML_SUCCESS)
        return result;
    nvmlMemory_v2_t shown = {.total = memory->total, .free = memory->free};
    if (show_share(gpu, &shown))
        *memory = (nvmlMemory_t){.total = shown.total, .free = shown.free, .used = shown.total - shown.free};
    return NVML_SUCCESS;
}

nvmlReturn_t nvmlDeviceGetMemoryInfo_v2(nvmlDevice_t gpu, nvmlMemory_v2_t *memory)
{
    nvmlReturn_t result = nvml()->nvmlDeviceGetMemoryInfo_v2(gpu, memory);
    if (result == NVML_SUCCESS)
        show_share(gpu, memory);
    return result;
}
