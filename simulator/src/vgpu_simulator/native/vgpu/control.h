/* What the parts of the stand-in for libvgpu-control.so share. */
#ifndef VGPU_CONTROL_H
#define VGPU_CONTROL_H

#include "limits_file.h"

/* The container's limits. The first call of a process registers it. Exits if the file is invalid or registration fails. */
const struct vgpu_config *control_limits(void);

/* Reports on stderr and exits with status 1, as the real library's FATAL does. */
_Noreturn void control_fatal(const char *what, const char *why);

/* Whether a PID that NVML reports belongs to this container. */
bool is_own_process(int mode, unsigned pid);

#endif
