/* Changes to the state file by the mock itself: MIG instances and time slices, which outlive the process that sets them.
 *
 * Every writer, the test kit too, holds flock() on the file's directory, and renames a complete file into place. That rename
 * commits the change. Two things follow the state, and are found through the directory `mock` beside the file:
 *
 *   mock/proc            the node's /proc/driver, with a directory of capabilities for each instance
 *   mock/bin/nvidia-smi  the copy of the state that new containers get
 *
 * The file `mock.pending` exists while they are behind. If the writer is killed then, the next process that uses NVML updates them.
 */
#ifndef VGPU_NVML_STORE_H
#define VGPU_NVML_STORE_H

#include "state.h"

/* Changes `gpu`, a GPU of `state`, or returns the reason why not. */
typedef nvmlReturn_t store_change_t(const struct state *state, struct gpu *gpu, void *context);

/* Applies `change` to the current state in the file `path`. NVML_ERROR_UNKNOWN, with the reason on stderr, if it is read-only. */
nvmlReturn_t store_change(const char *path, const char *gpu_uuid, store_change_t *change, void *context);

/* Reads the file `path`; false if it is missing or invalid. */
bool store_read(const char *path, struct state *state);

/* Waits for a change that is in progress, or completes one that was interrupted. */
void store_settle(const char *path);

#endif
