/* How much video memory a process may still take: what the device has left, within the limits of its cgroup and of MPS. */
#include "cgroup.h"
#include "driver.h"
#include "ledger.h"

#include <stdlib.h>
#include <string.h>

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t rest(uint64_t total, uint64_t used)
{
    return total - least(total, used);
}

bool has_quirk(const char *name)
{
    return strcmp(getenv("VGPU_MOCK_QUIRK") ?: "", name) == 0;
}

/* The first byte of a locality domain's id is its device. Source: cuda.h of CUDA 13.5. */
CUmemLocation whole_device(CUmemLocation location)
{
    if (location.type != CU_MEM_LOCATION_TYPE_DEVICE_LOCALITY_DOMAIN || driver_state()->cuda_driver_version < 13050)
        return location;
    return (CUmemLocation){CU_MEM_LOCATION_TYPE_DEVICE, location.id & 0xFF};
}

uint64_t whole_pages(uint64_t bytes)
{
    return product(bytes / PAGE_BYTES + (bytes % PAGE_BYTES != 0), PAGE_BYTES);
}

uint64_t device_bytes(const struct device *device)
{
    return (device->mig != NULL ? device->mig->profile.memory_mib : device->gpu->memory_mib - device->gpu->reserved_mib) << 20;
}

static uint64_t used_bytes(const struct device *device)
{
    struct gpu gpu = *device->gpu;
    uint64_t in_instance = 0;
    ledger_add_to(&gpu);
    if (device->mig == NULL)
        return gpu.used_mib << 20;
    for (unsigned i = 0; i < gpu.process_count; i++)
        in_instance += gpu.processes[i].gpu_instance_id == device->mig->gpu_instance ? gpu.processes[i].used_gpu_memory : 0;
    return in_instance;
}

static uint64_t limit_of_cgroup(const struct device *device)
{
    return cgroup_limit(driver_state()->driver_version, device->gpu);
}

static uint64_t free_bytes(const struct device *device)
{
    uint64_t bytes = rest(device_bytes(device), used_bytes(device)), limit = limit_of_cgroup(device);
    if (limit != UINT64_MAX)
        bytes = least(bytes, rest(limit, cgroup_usage(device->gpu)));
    if (device->pinned_limit_mib != 0)
        bytes = least(bytes, rest(device->pinned_limit_mib, device->held_mib) << 20);
    return bytes;
}

/* NVML's compute processes are those with a context: nvml.h, at nvmlDeviceGetComputeRunningProcesses_v3. Memory that outlives the
 * last context is then listed for no process, except with the quirk "listed-without-context". */
static CUresult hold(struct device *device, uint64_t mib)
{
    bool is_listed = device->context_count > 0 || device->mig != NULL || has_quirk("listed-without-context");
    uint64_t unlisted_mib = is_listed ? 0 : mib;
    if (!ledger_hold(device->gpu->minor, device->mig, mib - unlisted_mib))
        return CUDA_ERROR_OPERATING_SYSTEM;
    unlisted_mib += device->gpu->unlisted_init_mib + device->context_count * device->gpu->unlisted_context_mib;
    if (unlisted_mib != 0 || device->unlisted_mib != 0)
        ledger_hold_unlisted(device->gpu->minor, unlisted_mib);
    device->unlisted_mib = unlisted_mib;
    device->held_mib = mib;
    cgroup_publish(device->gpu);
    return CUDA_SUCCESS;
}

CUresult memory_take(struct device *device, uint64_t bytes)
{
    ledger_lock();
    CUresult status = bytes > free_bytes(device) ? CUDA_ERROR_OUT_OF_MEMORY : hold(device, device->held_mib + (bytes >> 20));
    ledger_unlock();
    return status;
}

void memory_return(struct device *device, uint64_t bytes)
{
    if (bytes > 0)
        hold(device, device->held_mib - (bytes >> 20));
}

void memory_publish(struct device *device)
{
    hold(device, device->held_mib);
}

EXPORT CUresult cuMemGetInfo_v2(size_t *available, size_t *total)
{
    ENTER_CONTEXT(true);
    const struct device *device = current_context()->device;
    if (available != NULL)
        *available = free_bytes(device);
    if (total != NULL)
        *total = least(device_bytes(device), limit_of_cgroup(device));
    return CUDA_SUCCESS;
}
