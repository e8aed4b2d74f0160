/* How the GPUs are connected: over PCIe, and by NVLinks. */
#include "gate.h"

EXPORT nvmlReturn_t nvmlDeviceGetTopologyCommonAncestor(nvmlDevice_t device1, nvmlDevice_t device2, unsigned *level)
{
    struct gpu one, other;
    nvmlReturn_t status = gate_device(__func__, device1, level, &one);
    if (status == NVML_SUCCESS)
        status = gate_device(__func__, device2, level, &other);
    if (status != NVML_SUCCESS)
        return status;
    if (other.index >= one.ancestor_count)
        return NVML_ERROR_NOT_SUPPORTED;
    *level = (unsigned)one.ancestors[other.index];
    return NVML_SUCCESS;
}

/* A GPU without NVLinks does not support the question, one with some knows only their numbers. */
static nvmlReturn_t find_link(const char *function, nvmlDevice_t device, unsigned number, const void *result, struct nvlink *link)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(function, device, result, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (number >= gpu.nvlink_count)
        return gpu.nvlink_count == 0 ? NVML_ERROR_NOT_SUPPORTED : NVML_ERROR_INVALID_ARGUMENT;
    *link = gpu.nvlinks[number];
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetNvLinkState(nvmlDevice_t device, unsigned number, unsigned *is_active)
{
    struct nvlink link;
    nvmlReturn_t status = find_link(__func__, device, number, is_active, &link);
    if (status == NVML_SUCCESS)
        *is_active = link.is_active;
    return status;
}

EXPORT nvmlReturn_t nvmlDeviceGetNvLinkRemotePciInfo_v2(nvmlDevice_t device, unsigned number, nvmlPciInfo_t *pci)
{
    struct nvlink link;
    nvmlReturn_t status = find_link(__func__, device, number, pci, &link);
    if (status != NVML_SUCCESS)
        return status;
    if (!link.is_active)
        return NVML_ERROR_NOT_SUPPORTED;
    *pci = (nvmlPciInfo_t){0};
    put_bus(&link.remote, pci);
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetNvLinkRemoteDeviceType(nvmlDevice_t device, unsigned number, unsigned *type)
{
    struct nvlink link;
    nvmlReturn_t status = find_link(__func__, device, number, type, &link);
    if (status != NVML_SUCCESS)
        return status;
    if (!link.is_active)
        return NVML_ERROR_NOT_SUPPORTED;
    *type = link.remote_type;
    return NVML_SUCCESS;
}
