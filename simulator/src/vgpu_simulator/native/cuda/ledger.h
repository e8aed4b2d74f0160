/* Which process holds how much GPU memory: written by the mock libcuda, read by both mocks, across containers. */
#ifndef VGPU_CUDA_LEDGER_H
#define VGPU_CUDA_LEDGER_H

#include "../nvml/state.h"

/* Names the mock NVML's library file. A static program calls this first, because it has no library to find the file by. */
void ledger_open(const char *library);

/* Records that this process now holds `mib`, at least 1, of the GPU with this minor. */
bool ledger_hold(uint64_t minor, uint64_t mib);

/* Adds the memory of all CUDA processes to `gpu`, and lists those that the caller's PID namespace contains. */
void ledger_add_to(struct gpu *gpu);

#endif
