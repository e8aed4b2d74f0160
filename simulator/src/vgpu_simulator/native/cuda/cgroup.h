/* The limit that driver R615 takes from the cgroup controller dmem. Only the process's own cgroup counts, not its ancestors.
 *
 * $VGPU_MOCK_CGROUP_DIR names a plain directory to use as that cgroup. The mock libcuda then also writes dmem.current there.
 */
#ifndef VGPU_CUDA_CGROUP_H
#define VGPU_CUDA_CGROUP_H

#include "../nvml/state.h"

/* The bytes that dmem.max allows on `gpu`. UINT64_MAX without a limit, with an older driver, and in MIG mode. */
uint64_t cgroup_limit(const char *driver_version, const struct gpu *gpu);

/* The bytes that the processes of this cgroup hold on `gpu`. */
uint64_t cgroup_usage(const struct gpu *gpu);

/* Writes cgroup_usage to dmem.current of the plain directory, if there is one. */
void cgroup_publish(const struct gpu *gpu);

#endif
