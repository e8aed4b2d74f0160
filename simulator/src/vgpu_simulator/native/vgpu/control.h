/* What the parts of the stand-in for libvgpu-control.so share. */
#ifndef VGPU_CONTROL_H
#define VGPU_CONTROL_H

#include "../cuda/calls.h"
#include "limits_file.h"

/* Protected: this library's own references must not bind to a driver function of the same name. */
#define HOOK __attribute__((visibility("protected")))
#define CUDA(name, ...) ((CUresult(*)())driver_function(LIBCUDA, #name))(__VA_ARGS__)
#define NVML(name, ...) ((int (*)())driver_function(LIBNVML, #name))(__VA_ARGS__)

enum driver_library { LIBCUDA, LIBNVML };

/* balance.c */

/* The compute limit that applies now to a slot whose ceiling is above its cores. */
int balanced_percent(CUdevice device, const struct vgpu_slot *slot);

/* control.c */

/* The container's limits. The first call of a process registers it. Exits if the file is invalid or registration fails. */
const struct vgpu_config *control_limits(void);

/* Reports on stderr and exits with status 1, as the real library's FATAL does. */
_Noreturn void control_fatal(const char *what, const char *why);

/* defects.c */

/* Whether this copy of the library has a defect. vgpu_testkit.node.defects lists them. */
bool has_defect(const char *name);

/* Installs the signal handlers of the defects that have one. */
void install_defective_handlers(void);

/* loader.c */

/* The driver's own function. If the driver lacks it, one that returns CUDA_ERROR_NOT_FOUND. */
void *driver_function(enum driver_library library, const char *name);

/* share.c */

/* The limits of a CUDA device. Exits if it has none. */
struct vgpu_slot cuda_slot(CUdevice device);

/* CUDA_ERROR_OUT_OF_MEMORY unless `bytes` more fit into the share of `device`. */
CUresult check_share(CUdevice device, size_t bytes);

/* Whether `bytes` more fit into the part of an oversubscribed share that is video memory. Always true for another share. */
bool fits_resident(CUdevice device, size_t bytes);

/* managed.c: the count of managed memory, which NVML does not report. */
void managed_add(const char *uuid, CUdeviceptr address, size_t bytes);
bool managed_remove(CUdeviceptr address); /* false if it is not counted */
uint64_t managed_bytes(const char *uuid); /* of all processes of the container */
void managed_forget_all(void);            /* safe in a signal handler */

/* memory.c */

/* check_share for memory that cannot become managed memory, and so must also fit into the resident part. */
CUresult check_resident(CUdevice device, size_t bytes);

bool is_capturing(CUstream stream);

/* processes.c */

/* Whether a PID that NVML reports belongs to this container. */
bool is_own_process(int mode, unsigned pid);

#endif
