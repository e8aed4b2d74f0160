/* What a container was given of the simulated node: GPUs by their device nodes, shares by the limits file. */
#ifndef VGPU_SMI_VIEW_H
#define VGPU_SMI_VIEW_H

#include "../nvml/state.h"
#include "../vgpu/vgpu_config.h"

struct seen_gpu {
    const struct gpu *gpu;
    struct vgpu_slot share; /* all 0 for a whole GPU */
    uint64_t memory_mib;    /* the share's, or the GPU's */
    uint64_t used_mib;      /* by the processes of this container */
    unsigned mig_count;
    const struct mig_device *mig_devices[MAX_MIG_DEVICES];
};

struct view {
    struct state node;
    unsigned count;
    struct seen_gpu gpus[MAX_GPUS];
};

/* Fills `view`, which was all 0; false with a sentence on stderr when the node or the limits cannot be read. */
bool view_read(struct view *view);

/* NVIDIA's name of a MIG device's profile, such as "1g.10gb". */
void view_profile(const struct gpu *gpu, const struct mig_device *device, char *name, size_t size);

#endif
