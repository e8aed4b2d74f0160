/* The part of the state that is about MIG: the profiles of the board and the devices that exist. */
#ifndef VGPU_NVML_STATE_MIG_H
#define VGPU_NVML_STATE_MIG_H

#include "fields.h"
#include "state.h"

bool read_mig_profiles(const struct json *root, struct state *state, struct problem *why);

/* Needs the profiles, and the GPU's own fields. */
bool read_mig_devices(const struct json *node, const struct state *state, struct gpu *gpu, struct problem *why);

enum { MAX_GPU_INSTANCES = 2 * MAX_MIG_DEVICES };
enum { MAX_MEMORY_SLICES = 48 }; /* most boards have 8, and the RTX PRO 6000 has 12 */

static inline bool in_mig_mode(const struct gpu *gpu)
{
    return gpu->has_mig && gpu->mig_mode == 1;
}

/* The end of a profile's name, by NVML's number for it. Source: nvml.h, NVML_GPU_INSTANCE_PROFILE_*. */
static inline const char *profile_suffix(const struct mig_profile *profile)
{
    static const char *const suffixes[NVML_GPU_INSTANCE_PROFILE_COUNT] = {
        [7] = "+me",  [8] = "+me",  [10] = "+gfx",    [11] = "+gfx",    [12] = "+gfx",
        [13] = "-me", [14] = "-me", [15] = "+me.all", [16] = "+me.all", [17] = "+gfx",
    };
    return suffixes[profile->profile] != NULL ? suffixes[profile->profile] : "";
}

/* The size in a profile's name: its part of the GPU's memory, rounded. An eighth of an H200's 141 GB is 18. */
static inline unsigned profile_gb(const struct gpu *gpu, const struct mig_profile *profile)
{
    uint64_t gpu_gb = (gpu->memory_mib + 1023) / 1024;
    return (unsigned)((gpu_gb * profile->size + profile->board_size / 2) / profile->board_size);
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
