/* The files that the kernel driver has for each MIG instance, below /proc/driver/nvidia/capabilities.
 *
 * The kernel creates no device node for a capability. A process that needs one creates it in its own /dev, so a privileged container
 * leaves none on the host. Source: open-gpu-kernel-modules, kernel-open/nvidia/nv-caps.c.
 */
#ifndef VGPU_NVML_CAPABILITIES_H
#define VGPU_NVML_CAPABILITIES_H

#include "state.h"

/* Adds and removes directories below `directory`/mock/proc until they match `state`. Those that match are not touched. */
bool capabilities_update(int directory, const struct state *state);

#endif
