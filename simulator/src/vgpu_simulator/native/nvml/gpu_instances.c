/* GPU instances: their placements, and creating, listing and destroying them. */
#include "instances.h"

struct lookup {
    unsigned id;
    struct mig_profile found;
    bool has_found;
};

static nvmlReturn_t copy_profile(const struct state *state, void *context)
{
    struct lookup *lookup = context;
    const struct mig_profile *profile = profile_with_id(state, lookup->id);
    if ((lookup->has_found = profile != NULL))
        lookup->found = *profile;
    return NVML_SUCCESS;
}

/* nvml.h: the placements do not depend on the MIG mode. */
EXPORT nvmlReturn_t nvmlDeviceGetGpuInstancePossiblePlacements_v2(nvmlDevice_t device, unsigned profile_id,
                                                                  nvmlGpuInstancePlacement_t *placements, unsigned *count)
{
    struct gpu gpu;
    struct lookup lookup = {.id = profile_id};
    nvmlReturn_t status = gate_device(__func__, device, count, &gpu);
    if (status != NVML_SUCCESS || (status = gate_locked(__func__, copy_profile, &lookup)) != NVML_SUCCESS)
        return status;
    if (!gpu.has_mig || !lookup.has_found)
        return NVML_ERROR_NOT_SUPPORTED;
    if (!may_configure())
        return NVML_ERROR_NO_PERMISSION;
    *count = 0;
    for (unsigned start = 0; lookup.found.starts >> start != 0; start++) {
        if ((lookup.found.starts >> start & 1) == 0)
            continue;
        if (placements != NULL)
            placements[*count] = (nvmlGpuInstancePlacement_t){start, (unsigned)lookup.found.size};
        ++*count;
    }
    return NVML_SUCCESS;
}

static const struct mig_profile *whole_gpu(const struct state *state)
{
    const struct mig_profile *largest = state->mig_profiles;
    for (unsigned i = 1; i < state->mig_profile_count; i++)
        if (state->mig_profiles[i].size > largest->size)
            largest = &state->mig_profiles[i];
    return largest;
}

/* Besides its memory slices, an instance takes one of its profile's count. All profiles with +me compete for the OFA engine,
 * and one with +me.all takes every decoder. Source: NVIDIA's MIG User Guide, "Supported MIG Profiles". */
static bool has_room(const struct state *state, const struct gpu *gpu, const struct mig_profile *profile, uint64_t start)
{
    const struct mig_device *existing[MAX_GPU_INSTANCES];
    uint64_t of_profile = 1, ofa_engines = profile->ofa_engines, decoders = profile->decoders;
    for (unsigned i = 0, count = list_gpu_instances(gpu, existing); i < count; i++) {
        if (existing[i]->start < start + profile->size && start < existing[i]->start + existing[i]->profile.size)
            return false;
        of_profile += existing[i]->profile_id == profile->id;
        ofa_engines += existing[i]->profile.ofa_engines;
        decoders += existing[i]->profile.decoders;
    }
    const struct mig_profile *whole = whole_gpu(state);
    return of_profile <= profile->instances && ofa_engines <= whole->ofa_engines && decoders <= whole->decoders;
}

struct creation {
    unsigned profile_id;
    nvmlGpuInstancePlacement_t placement;
    struct mig_device created;
};

static nvmlReturn_t add_instance(const struct state *state, struct gpu *gpu, void *context)
{
    struct creation *call = context;
    const struct mig_profile *profile = profile_with_id(state, call->profile_id);
    unsigned start = call->placement.start;
    if (!in_mig_mode(gpu))
        return NVML_ERROR_NOT_SUPPORTED;
    if (profile == NULL || call->placement.size != profile->size || start >= MAX_MEMORY_SLICES || (profile->starts >> start & 1) == 0)
        return NVML_ERROR_INVALID_ARGUMENT;
    if (!has_room(state, gpu, profile, start))
        return NVML_ERROR_INSUFFICIENT_RESOURCES;
    /* IDs are the positions in a binary tree of the memory: 0 is all of it, 1 and 2 are its halves, 3 to 6 its quarters. */
    uint64_t id = profile->board_size / profile->size - 1 + start / profile->size;
    call->created = (struct mig_device){
        .profile_id = profile->id, .start = start, .gpu_instance = id, .created_us = creation_time_us(), .profile = *profile};
    gpu->empty_instances[gpu->empty_instance_count++] = call->created;
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceCreateGpuInstanceWithPlacement(nvmlDevice_t device, unsigned profile_id,
                                                             const nvmlGpuInstancePlacement_t *placement, nvmlGpuInstance_t *instance)
{
    struct gpu gpu;
    struct selector selector = {.by = BY_HANDLE, .handle = device};
    nvmlReturn_t status = gate_privileged(__func__, selector, placement != NULL && instance != NULL, &gpu, NULL);
    if (status != NVML_SUCCESS)
        return status;
    struct creation call = {.profile_id = profile_id, .placement = *placement};
    if ((status = store_change(source_path(), gpu.uuid, add_instance, &call)) != NVML_SUCCESS)
        return status;
    *instance = instance_handle_of(gpu.uuid, &call.created);
    return *instance == NULL ? NVML_ERROR_MEMORY : NVML_SUCCESS;
}

static nvmlReturn_t remove_instance(const struct state *state, struct gpu *gpu, void *known)
{
    (void)state;
    const struct mig_device *instance = find_again(gpu, known);
    if (instance == NULL)
        return NVML_ERROR_INVALID_ARGUMENT;
    if (instance->uuid[0] != '\0')
        return NVML_ERROR_IN_USE; /* it has a compute instance */
    remove_from(gpu->empty_instances, &gpu->empty_instance_count, instance);
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlGpuInstanceDestroy(nvmlGpuInstance_t instance)
{
    struct gpu gpu;
    struct mig_device known;
    nvmlReturn_t status = gate_privileged(__func__, (struct selector){.by = BY_INSTANCE, .handle = instance}, true, &gpu, &known);
    return status == NVML_SUCCESS ? store_change(source_path(), gpu.uuid, remove_instance, &known) : status;
}

EXPORT nvmlReturn_t nvmlDeviceGetGpuInstances(nvmlDevice_t device, unsigned profile_id, nvmlGpuInstance_t *instances, unsigned *count)
{
    struct gpu gpu;
    struct lookup lookup = {.id = profile_id};
    struct selector selector = {.by = BY_HANDLE, .handle = device};
    nvmlReturn_t status = gate_privileged(__func__, selector, instances != NULL && count != NULL, &gpu, NULL);
    if (status != NVML_SUCCESS || (status = gate_locked(__func__, copy_profile, &lookup)) != NVML_SUCCESS)
        return status;
    if (!lookup.has_found)
        return NVML_ERROR_INVALID_ARGUMENT;
    const struct mig_device *existing[MAX_GPU_INSTANCES];
    *count = 0;
    for (unsigned i = 0, all = list_gpu_instances(&gpu, existing); i < all; i++)
        if (existing[i]->profile_id == profile_id && (instances[(*count)++] = instance_handle_of(gpu.uuid, existing[i])) == NULL)
            return NVML_ERROR_MEMORY;
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetGpuInstanceById(nvmlDevice_t device, unsigned id, nvmlGpuInstance_t *instance)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, instance, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (!in_mig_mode(&gpu))
        return NVML_ERROR_NOT_SUPPORTED;
    if (!may_find_instances())
        return NVML_ERROR_NO_PERMISSION;
    const struct mig_device *found = find_gpu_instance(&gpu, id);
    if (found == NULL)
        return NVML_ERROR_NOT_FOUND;
    *instance = instance_handle_of(gpu.uuid, found);
    return *instance == NULL ? NVML_ERROR_MEMORY : NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlGpuInstanceGetInfo(nvmlGpuInstance_t instance, nvmlGpuInstanceInfo_t *info)
{
    struct gpu gpu;
    struct mig_device mig;
    nvmlReturn_t status = gate_mig(__func__, &(struct selector){.by = BY_INSTANCE, .handle = instance}, &gpu, &mig);
    if (status != NVML_SUCCESS)
        return status;
    if (info == NULL)
        return NVML_ERROR_INVALID_ARGUMENT;
    *info = (nvmlGpuInstanceInfo_t){
        .device = handle_of(gpu.uuid),
        .id = (unsigned)mig.gpu_instance,
        .profile_id = (unsigned)mig.profile_id,
        .start = (unsigned)mig.start,
        .size = (unsigned)mig.profile.size,
    };
    return NVML_SUCCESS;
}
