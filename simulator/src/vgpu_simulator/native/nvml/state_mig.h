/* The part of the state that is about MIG: the profiles of the board and the devices that exist. */
#ifndef VGPU_NVML_STATE_MIG_H
#define VGPU_NVML_STATE_MIG_H

#include "fields.h"
#include "state.h"

bool read_mig_profiles(const struct json *root, struct state *state, struct problem *why);

/* Needs the profiles, and the GPU's own fields. */
bool read_mig_devices(const struct json *node, const struct state *state, struct gpu *gpu, struct problem *why);

enum { MAX_GPU_INSTANCES = 2 * MAX_MIG_DEVICES };

static inline bool in_mig_mode(const struct gpu *gpu)
{
    return gpu->has_mig && gpu->mig_mode == 1;
}

/* The end of a profile's name: NVML's profiles 1_SLICE_REV1 and 2_SLICE_REV1 have the media engines. */
static inline const char *profile_suffix(const struct mig_profile *profile)
{
    return profile->profile == 7 || profile->profile == 8 ? "+me" : "";
}

/* These return NULL if there is none. A GPU instance that has compute instances is represented by the first of them. */
const struct mig_profile *profile_with_id(const struct state *state, uint64_t id);
const struct mig_device *find_gpu_instance(const struct gpu *gpu, uint64_t id);
const struct mig_device *find_compute_instance(const struct gpu *gpu, uint64_t gpu_instance, uint64_t id);

/* Lists each GPU instance once, and returns their number. */
unsigned list_gpu_instances(const struct gpu *gpu, const struct mig_device *found[MAX_GPU_INSTANCES]);

/* The minor of a GPU instance's capability. Those of its eight compute instances follow it.
 * Source: open-gpu-kernel-modules, kernel-open/nvidia/nv-caps.c. */
static inline unsigned long long instance_capability(const struct gpu *gpu, const struct mig_device *instance)
{
    return 3 + (gpu->minor * 15 + instance->gpu_instance) * 9;
}

#endif
