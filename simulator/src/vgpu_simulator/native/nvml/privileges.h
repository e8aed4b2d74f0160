/* What the calling process may do with MIG.
 *
 * A process is privileged if it has CAP_SYS_ADMIN. $VGPU_MOCK_PRIVILEGED, 1 or 0, overrides that for tests whose processes all
 * have the same user. Only a privileged process may create, destroy or list instances.
 *
 * The real driver also hides existing MIG devices from other processes. The mock does so only with $VGPU_MOCK_PRIVILEGED=0, or with
 * "hides_mig": 1 in the state, so that components/simulated-gpus can have static MIG devices without a privileged pod.
 *
 * Source: "Requires privileged user" in nvml.h; "Device Nodes and Capabilities" in NVIDIA's MIG User Guide.
 */
#ifndef VGPU_NVML_PRIVILEGES_H
#define VGPU_NVML_PRIVILEGES_H

#include "state.h"

void privileges_configure(const struct state *state);

/* The capability mig/config. */
bool may_configure(void);

/* The capability mig/monitor: the memory and processes of a partitioned GPU as a whole, and all its MIG devices. */
bool may_monitor(void);

/* Whether the caller may look up a GPU instance by its ID. */
bool may_find_instances(void);

bool may_see_device(const struct gpu *gpu, const struct mig_device *device);

/* While a GPU has an instance, its events go to processes with mig/monitor. A process that uses an instance gets the events of that
 * instance and those of none. Source: open-gpu-kernel-modules, gpu_rmapi.c, _gpuFilterSubDeviceEventInfo. */
bool may_receive(const struct gpu *gpu, const struct event *event);

#endif
