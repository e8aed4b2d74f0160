/* The simulated driver as a container sees it: single mounted files, and the device nodes of its own GPUs. */
#ifndef VGPU_CUDA_CONTAINER_H
#define VGPU_CUDA_CONTAINER_H

#include "../nvml/state.h"

/* The state file is not mounted into containers. The test kit appends a copy to this program, after its last NUL. */
#define CONTAINER_STATE "/usr/bin/nvidia-smi"

/* Whether this library's file is a mount point, as CDI makes it. */
bool container_has_mounted_library(void);

/* Whether the device node exists, and the device cgroup allows it. */
bool container_may_open(const char *node);

/* state_parse for the content of CONTAINER_STATE. Keeps only the GPUs that the container may open. */
bool container_state_parse(const char *program, size_t length, struct state *state, char *why, size_t why_size);

/* Whether this process may open the capability node of a MIG device. Outside a container it may. */
bool container_may_use_mig(const struct gpu *gpu, const struct mig_device *device);

/* Removes the GPUs whose device node in `dev_dir` this process cannot open. */
void container_hide_denied_gpus(struct state *state, const char *dev_dir);

#endif
