/* The memory that the driver keeps for reuse by this process: in its pools, and for its graphs.
 *
 * The size of the graphs' cache is in the process's row, for those to whom NVML does not show the process. That of a pool is not,
 * because it shrinks at a synchronization, and too high a figure would deny what fits. Use the relaxed capture mode.
 */
#pragma once

#include "driver/locations.h"
#include "share/share.h"
#include "system/sizes.h"

/* The graphs of a device have a cache that is no pool. */
#define GRAPH_CACHE ((CUmemoryPool)nullptr)

/* A pool grows by a multiple of this. */
#define POOL_STEP_BYTES (32 * MIB)

/* These return 0 after an error. */
uint64_t caches_reserved_bytes(CUdevice device, CUmemoryPool pool);
uint64_t caches_used_bytes(CUmemoryPool pool);

/* `device` is NO_DEVICE for a pool of host memory or managed memory. The driver never trims an exportable pool. */
void caches_add_pool(CUmemoryPool pool, CUdevice device, bool is_exportable);
void caches_remove_pool(CUmemoryPool pool);

/* Returns the device whose memory a pool holds, or NO_DEVICE. */
CUdevice caches_device_of(CUmemoryPool pool);

bool caches_is_exportable(CUmemoryPool pool);

/* Records the size of a cache that has grown. */
void caches_count(const struct share *share, CUmemoryPool pool, uint64_t reserved_bytes);

/* Records the sizes of the caches on the share's device. Returns whether one has changed. */
bool caches_recount(const struct share *share);

/* Returns the sum of the recorded sizes. */
uint64_t caches_counted_bytes(CUdevice device);

/* Records that a cache's growth beyond a size was denied. That ends when it is trimmed to that size, or with UINT64_MAX. */
void caches_deny_above(CUdevice device, CUmemoryPool pool, uint64_t bytes);
bool caches_has_denied_growth(CUdevice device, CUmemoryPool pool);

/* Whether a graph of the process has ever had memory. */
bool caches_has_graphs(void);

/* Keeps caches_trim from unmapping a graph between its upload and its launch. */
void caches_pin_graphs(void);
void caches_unpin_graphs(void);

/* Returns all unused memory of the share's device to the driver. Returns whether the container's usage may have fallen. */
bool caches_trim(const struct share *share);
