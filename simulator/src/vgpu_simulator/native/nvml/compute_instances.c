/* Compute instances: the profiles of a GPU instance, and creating, listing and destroying them.
 *
 * Source of the profiles: published output of `nvidia-smi mig -lcip` and `-cgi ID -C`. A profile's ID is NVML's number for it.
 */
#include "instances.h"

#include "../cuda/ledger.h"

#include <stdio.h>

/* By NVML's number. No simulated board has the profiles of 8 and 6 slices, or 7_SLICE_NVL. */
static const unsigned slices_of[NVML_COMPUTE_INSTANCE_PROFILE_COUNT] = {1, 2, 3, 4, 7, 0, 0, 1, 0};

/* The 1g.20gb of an H100 has more multiprocessors than one slice. Only the profile 1_SLICE_REV1 uses all of them. */
static bool has_rev1(const struct mig_profile *parent)
{
    return parent->slices == 1 && parent->multiprocessors > parent->slice_multiprocessors;
}

/* False if a GPU instance of the profile `parent` lacks this compute profile. A 4g instance has no 3c profile. */
static bool describe(const struct mig_profile *parent, unsigned id, nvmlComputeInstanceProfileInfo_t *info)
{
    unsigned slices = id < NVML_COMPUTE_INSTANCE_PROFILE_COUNT ? slices_of[id] : 0;
    bool is_rev1 = id == NVML_COMPUTE_INSTANCE_PROFILE_1_SLICE_REV1;
    if (slices == 0 || slices > parent->slices || (slices == 3 && parent->slices == 4) || (is_rev1 && !has_rev1(parent)))
        return false;
    bool is_full = slices == parent->slices && is_rev1 == has_rev1(parent);
    *info = (nvmlComputeInstanceProfileInfo_t){
        .id = id,
        .slice_count = slices,
        .instance_count = (unsigned)parent->slices / slices,
        .multiprocessor_count = (unsigned)(is_full ? parent->multiprocessors : slices * parent->slice_multiprocessors),
        .shared_copy_engine_count = (unsigned)parent->copy_engines,
        .shared_decoder_count = (unsigned)parent->decoders,
        .shared_encoder_count = (unsigned)parent->encoders,
        .shared_jpeg_count = (unsigned)parent->jpeg_engines,
        .shared_ofa_count = (unsigned)parent->ofa_engines,
    };
    return true;
}

static unsigned profile_id_of(const struct mig_device *device)
{
    unsigned id = 0;
    if (has_rev1(&device->profile) && device->multiprocessors == device->profile.multiprocessors)
        return NVML_COMPUTE_INSTANCE_PROFILE_1_SLICE_REV1;
    while (id < NVML_COMPUTE_INSTANCE_PROFILE_COUNT && slices_of[id] != device->compute_slices)
        id++;
    return id;
}

EXPORT nvmlReturn_t nvmlGpuInstanceGetComputeInstanceProfileInfo(nvmlGpuInstance_t instance, unsigned profile, unsigned engine_profile,
                                                                 nvmlComputeInstanceProfileInfo_t *info)
{
    struct gpu gpu;
    struct mig_device parent;
    nvmlReturn_t status = gate_mig(__func__, &(struct selector){.by = BY_INSTANCE, .handle = instance}, &gpu, &parent);
    if (status != NVML_SUCCESS)
        return status;
    if (info == NULL || profile >= NVML_COMPUTE_INSTANCE_PROFILE_COUNT || engine_profile >= NVML_COMPUTE_INSTANCE_ENGINE_PROFILE_COUNT)
        return NVML_ERROR_INVALID_ARGUMENT;
    return describe(&parent.profile, profile, info) ? NVML_SUCCESS : NVML_ERROR_NOT_SUPPORTED;
}

/* gate_privileged for a GPU instance and one of its compute profiles. */
static nvmlReturn_t gate_profile(const char *function, nvmlGpuInstance_t instance, unsigned profile_id, bool has_arguments,
                                 struct gpu *gpu, struct mig_device *parent, nvmlComputeInstanceProfileInfo_t *info)
{
    struct selector selector = {.by = BY_INSTANCE, .handle = instance};
    has_arguments = has_arguments && profile_id < NVML_COMPUTE_INSTANCE_PROFILE_COUNT;
    nvmlReturn_t status = gate_privileged(function, selector, has_arguments, gpu, parent);
    return status == NVML_SUCCESS && !describe(&parent->profile, profile_id, info) ? NVML_ERROR_NOT_SUPPORTED : status;
}

/* The kernel derives the UUID from the GPU and the instance's position, so an instance that is recreated has the same one. The
 * format is that of vgpu_simulator.node.mig.device. Source: open-gpu-kernel-modules, nvGenerateSmcUuid. */
static void name_device(const struct gpu *gpu, struct mig_device *device)
{
    const char *identity = gpu->uuid + (strncmp(gpu->uuid, "GPU-", 4) == 0 ? 4 : 0);
    int length = (int)strlen(identity);
    snprintf(device->uuid, sizeof device->uuid, "MIG-%.*s%02u%02u%02u%02u%.4s", length > 12 && length <= 36 ? length - 12 : 0, identity,
             (unsigned)(gpu->mig_epoch % 100), (unsigned)(device->profile_id % 100), (unsigned)(device->compute_instance % 100),
             (unsigned)(device->start % 100), identity + (length > 4 ? length - 4 : 0));
}

struct creation {
    struct mig_device parent, created;
    nvmlComputeInstanceProfileInfo_t profile;
};

static nvmlReturn_t add_instance(const struct state *state, struct gpu *gpu, void *context)
{
    (void)state;
    struct creation *call = context;
    const struct mig_device *parent = find_again(gpu, &call->parent);
    if (parent == NULL)
        return NVML_ERROR_INVALID_ARGUMENT;
    uint64_t slices = call->profile.slice_count;
    for (unsigned i = 0; i < gpu->mig_device_count; i++)
        slices += gpu->mig_devices[i].gpu_instance == parent->gpu_instance ? gpu->mig_devices[i].compute_slices : 0;
    if (slices > parent->profile.slices || gpu->mig_device_count >= gpu->max_mig_devices || gpu->mig_device_count == MAX_MIG_DEVICES)
        return NVML_ERROR_INSUFFICIENT_RESOURCES;
    struct mig_device *device = &call->created;
    *device = *parent;
    device->compute_instance = 0;
    while (find_compute_instance(gpu, device->gpu_instance, device->compute_instance) != NULL)
        device->compute_instance++;
    device->compute_slices = call->profile.slice_count;
    device->multiprocessors = call->profile.multiprocessor_count;
    device->compute_created_us = creation_time_us();
    name_device(gpu, device);
    if (parent->uuid[0] == '\0')
        remove_from(gpu->empty_instances, &gpu->empty_instance_count, parent);
    /* A new device can change the index of the others: the driver lists them by GPU instance ID. */
    unsigned at = gpu->mig_device_count++;
    for (; at > 0 && gpu->mig_devices[at - 1].gpu_instance > device->gpu_instance; at--)
        gpu->mig_devices[at] = gpu->mig_devices[at - 1];
    gpu->mig_devices[at] = *device;
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlGpuInstanceCreateComputeInstance(nvmlGpuInstance_t instance, unsigned profile_id, nvmlComputeInstance_t *created)
{
    struct gpu gpu;
    struct creation call;
    nvmlReturn_t status = gate_profile(__func__, instance, profile_id, created != NULL, &gpu, &call.parent, &call.profile);
    if (status != NVML_SUCCESS || (status = store_change(source_path(), gpu.uuid, add_instance, &call)) != NVML_SUCCESS)
        return status;
    *created = compute_handle_of(gpu.uuid, &call.created);
    return *created == NULL ? NVML_ERROR_MEMORY : NVML_SUCCESS;
}

static bool is_in_use(const struct gpu *gpu, const struct mig_device *device)
{
    for (unsigned i = 0; i < gpu->process_count; i++)
        if (gpu->processes[i].gpu_instance_id == device->gpu_instance && gpu->processes[i].compute_instance_id == device->compute_instance)
            return true;
    return ledger_is_used(gpu->minor, device);
}

static nvmlReturn_t remove_instance(const struct state *state, struct gpu *gpu, void *context)
{
    (void)state;
    const struct mig_device *known = context, *device = find_compute_instance(gpu, known->gpu_instance, known->compute_instance);
    if (device == NULL || device->compute_created_us != known->compute_created_us)
        return NVML_ERROR_INVALID_ARGUMENT;
    if (is_in_use(gpu, device))
        return NVML_ERROR_IN_USE;
    struct mig_device parent = *device;
    parent.uuid[0] = '\0';
    remove_from(gpu->mig_devices, &gpu->mig_device_count, device);
    if (find_gpu_instance(gpu, parent.gpu_instance) == NULL)
        gpu->empty_instances[gpu->empty_instance_count++] = parent;
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlComputeInstanceDestroy(nvmlComputeInstance_t instance)
{
    struct gpu gpu;
    struct mig_device known;
    struct selector selector = {.by = BY_COMPUTE_INSTANCE, .handle = instance};
    nvmlReturn_t status = gate_privileged(__func__, selector, true, &gpu, &known);
    return status == NVML_SUCCESS ? store_change(source_path(), gpu.uuid, remove_instance, &known) : status;
}

EXPORT nvmlReturn_t nvmlGpuInstanceGetComputeInstances(nvmlGpuInstance_t instance, unsigned profile_id, nvmlComputeInstance_t *found,
                                                       unsigned *count)
{
    struct gpu gpu;
    struct mig_device parent;
    nvmlComputeInstanceProfileInfo_t profile;
    nvmlReturn_t status = gate_profile(__func__, instance, profile_id, found != NULL && count != NULL, &gpu, &parent, &profile);
    if (status != NVML_SUCCESS)
        return status;
    *count = 0;
    for (const struct mig_device *one = gpu.mig_devices; one < gpu.mig_devices + gpu.mig_device_count; one++)
        if (one->gpu_instance == parent.gpu_instance && profile_id_of(one) == profile_id &&
            (found[(*count)++] = compute_handle_of(gpu.uuid, one)) == NULL)
            return NVML_ERROR_MEMORY;
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlGpuInstanceGetComputeInstanceById(nvmlGpuInstance_t instance, unsigned id, nvmlComputeInstance_t *found)
{
    struct gpu gpu;
    struct mig_device parent;
    struct selector selector = {.by = BY_INSTANCE, .handle = instance};
    nvmlReturn_t status = gate_privileged(__func__, selector, found != NULL, &gpu, &parent);
    if (status != NVML_SUCCESS)
        return status;
    const struct mig_device *device = find_compute_instance(&gpu, parent.gpu_instance, id);
    if (device == NULL)
        return NVML_ERROR_NOT_FOUND;
    *found = compute_handle_of(gpu.uuid, device);
    return *found == NULL ? NVML_ERROR_MEMORY : NVML_SUCCESS;
}

/* The mock does not place compute instances: each starts after those with lower IDs. */
EXPORT nvmlReturn_t nvmlComputeInstanceGetInfo_v2(nvmlComputeInstance_t instance, nvmlComputeInstanceInfo_t *info)
{
    struct gpu gpu;
    struct mig_device device;
    nvmlReturn_t status = gate_mig(__func__, &(struct selector){.by = BY_COMPUTE_INSTANCE, .handle = instance}, &gpu, &device);
    if (status != NVML_SUCCESS)
        return status;
    if (info == NULL)
        return NVML_ERROR_INVALID_ARGUMENT;
    *info = (nvmlComputeInstanceInfo_t){
        .device = handle_of(gpu.uuid),
        .gpu_instance = instance_handle_of(gpu.uuid, &device),
        .id = (unsigned)device.compute_instance,
        .profile_id = profile_id_of(&device),
        .size = (unsigned)device.compute_slices,
    };
    for (const struct mig_device *one = gpu.mig_devices; one < gpu.mig_devices + gpu.mig_device_count; one++)
        if (one->gpu_instance == device.gpu_instance && one->compute_instance < device.compute_instance)
            info->start += (unsigned)one->compute_slices;
    return NVML_SUCCESS;
}
