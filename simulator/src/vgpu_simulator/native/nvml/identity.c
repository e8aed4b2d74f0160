/* Which GPU is which: handles, indexes, UUIDs, minors, bus addresses, what it can do. */
#include "gate.h"

#include "state_mig.h"

#include <stdio.h>

static nvmlReturn_t find_handle(const char *function, const struct selector *selector, nvmlDevice_t *device)
{
    struct gpu gpu;
    struct mig_device mig;
    nvmlReturn_t status = gate_mig(function, selector, &gpu, &mig);
    if (status != NVML_SUCCESS)
        return status;
    if (device == NULL)
        return NVML_ERROR_INVALID_ARGUMENT;
    *device = handle_of(mig.uuid[0] == '\0' ? gpu.uuid : mig.uuid);
    return *device == NULL ? NVML_ERROR_MEMORY : NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetHandleByIndex_v2(unsigned index, nvmlDevice_t *device)
{
    return find_handle(__func__, &(struct selector){.by = BY_INDEX, .index = index}, device);
}

EXPORT nvmlReturn_t nvmlDeviceGetHandleByUUID(const char *uuid, nvmlDevice_t *device)
{
    return find_handle(__func__, &(struct selector){.by = BY_UUID, .uuid = uuid}, device);
}

EXPORT nvmlReturn_t nvmlDeviceGetHandleByPciBusId_v2(const char *bus_id, nvmlDevice_t *device)
{
    return find_handle(__func__, &(struct selector){.by = BY_BUS_ID, .bus_id = bus_id}, device);
}

EXPORT nvmlReturn_t nvmlDeviceGetIndex(nvmlDevice_t device, unsigned *index)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, index, &gpu);
    if (status == NVML_SUCCESS)
        *index = gpu.index;
    return status;
}

EXPORT nvmlReturn_t nvmlDeviceGetUUID(nvmlDevice_t device, char *uuid, unsigned length)
{
    struct gpu gpu;
    struct mig_device mig;
    nvmlReturn_t status = gate_mig(__func__, &(struct selector){.by = BY_EITHER_HANDLE, .handle = device}, &gpu, &mig);
    if (status != NVML_SUCCESS)
        return status;
    return put_text(mig.uuid[0] == '\0' ? gpu.uuid : mig.uuid, uuid, length);
}

/* A MIG device is named like "NVIDIA A100-SXM4-40GB MIG 3g.20gb". */
EXPORT nvmlReturn_t nvmlDeviceGetName(nvmlDevice_t device, char *name, unsigned length)
{
    struct gpu gpu;
    struct mig_device mig;
    nvmlReturn_t status = gate_mig(__func__, &(struct selector){.by = BY_EITHER_HANDLE, .handle = device}, &gpu, &mig);
    if (status != NVML_SUCCESS)
        return status;
    if (mig.uuid[0] == '\0')
        return put_text(gpu.name, name, length);
    char compute[16] = "", text[2 * TEXT_SIZE];
    if (mig.compute_slices != mig.profile.slices)
        snprintf(compute, sizeof compute, "%uc.", (unsigned)mig.compute_slices);
    unsigned gb = profile_gb(&gpu, &mig.profile);
    snprintf(text, sizeof text, "%s MIG %s%ug.%ugb%s", gpu.name, compute, (unsigned)mig.profile.slices, gb, profile_suffix(&mig.profile));
    return put_text(text, name, length);
}

EXPORT nvmlReturn_t nvmlDeviceGetSerial(nvmlDevice_t device, char *serial, unsigned length)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, serial, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    return gpu.serial[0] == '\0' ? NVML_ERROR_NOT_SUPPORTED : put_text(gpu.serial, serial, length);
}

EXPORT nvmlReturn_t nvmlDeviceGetMinorNumber(nvmlDevice_t device, unsigned *minor)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, minor, &gpu);
    if (status == NVML_SUCCESS)
        *minor = (unsigned)gpu.minor;
    return status;
}

EXPORT nvmlReturn_t nvmlDeviceGetPciInfo_v3(nvmlDevice_t device, nvmlPciInfo_t *pci)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, pci, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    *pci = (nvmlPciInfo_t){
        .pci_device_id = (unsigned)gpu.pci_device_id,
        .pci_subsystem_id = (unsigned)gpu.pci_subsystem_id,
    };
    put_bus(&gpu.bus, pci);
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetCudaComputeCapability(nvmlDevice_t device, int *major, int *minor)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, major, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (minor == NULL)
        return NVML_ERROR_INVALID_ARGUMENT;
    *major = (int)gpu.cc_major;
    *minor = (int)gpu.cc_minor;
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetArchitecture(nvmlDevice_t device, unsigned *architecture)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, architecture, &gpu);
    if (status == NVML_SUCCESS)
        *architecture = (unsigned)gpu.architecture;
    return status;
}

EXPORT nvmlReturn_t nvmlDeviceGetBrand(nvmlDevice_t device, unsigned *brand)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, brand, &gpu);
    if (status == NVML_SUCCESS)
        *brand = (unsigned)gpu.brand;
    return status;
}

EXPORT nvmlReturn_t nvmlDeviceGetNumaNodeId(nvmlDevice_t device, unsigned *node)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, node, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (!gpu.has_numa)
        return NVML_ERROR_NOT_SUPPORTED;
    *node = (unsigned)gpu.numa_node;
    return NVML_SUCCESS;
}

/* Every fabric is of the same cluster. A GPU in no fabric answers too, with a state that says so. */
static nvmlGpuFabricInfo_t fabric_of(const struct gpu *gpu)
{
    if (!gpu->has_fabric)
        return (nvmlGpuFabricInfo_t){0};
    return (nvmlGpuFabricInfo_t){
        .cluster_uuid = {0x3f, 0x0c, 0x1f, 0x6e, 0x8f, 0x0a, 0x4f, 0x57, 0x9d, 0x0e, 0x6a, 0x6d, 0x1b, 0x2c, 0x7e, 0x10},
        .clique_id = (unsigned)gpu->fabric_clique,
        .state = NVML_GPU_FABRIC_STATE_COMPLETED,
    };
}

EXPORT nvmlReturn_t nvmlDeviceGetGpuFabricInfo(nvmlDevice_t device, nvmlGpuFabricInfo_t *info)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, info, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    *info = fabric_of(&gpu);
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetGpuFabricInfoV(nvmlDevice_t device, nvmlGpuFabricInfoV_t *info)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, info, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (info->version != NVML_GPU_FABRIC_INFO_V3)
        return NVML_ERROR_ARGUMENT_VERSION_MISMATCH;
    *info = (nvmlGpuFabricInfoV_t){.version = NVML_GPU_FABRIC_INFO_V3, .first = fabric_of(&gpu)};
    return NVML_SUCCESS;
}
