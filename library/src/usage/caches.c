#include "usage/caches.h"

#include "driver/driver.h"
#include "share/ledger.h"
#include "system/cancellation.h"

#include <pthread.h>
#include <stdlib.h>

struct cache {
    CUmemoryPool pool;
    CUdevice device;
    bool is_exportable;
    uint64_t counted_bytes;
    uint64_t denied_above_bytes;
    struct cache *next;
};

/* It is held while pools are trimmed, so that no other thread destroys one meanwhile. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct cache *caches;
static _Atomic unsigned graph_pins;
/* Most processes have none of these, so their requests skip the questions. */
static atomic_bool has_graphs;
static atomic_bool has_exportable_pools;
static atomic_bool was_growth_denied;

/* Returns false in a forked child, which has its parent's list, and perhaps a locked mutex. */
static bool lock_caches(void)
{
    return ledger_own_row() != nullptr && pthread_mutex_lock(&mutex) == 0;
}

static void unlock_caches(void)
{
    pthread_mutex_unlock(&mutex);
}

uint64_t caches_reserved_bytes(CUdevice device, CUmemoryPool pool)
{
    cuuint64_t bytes = 0;
    if (pool == GRAPH_CACHE)
        cuda()->cuDeviceGetGraphMemAttribute(device, CU_GRAPH_MEM_ATTR_RESERVED_MEM_CURRENT, &bytes);
    else
        cuda()->cuMemPoolGetAttribute(pool, CU_MEMPOOL_ATTR_RESERVED_MEM_CURRENT, &bytes);
    return bytes;
}

uint64_t caches_used_bytes(CUmemoryPool pool)
{
    cuuint64_t bytes = 0;
    cuda()->cuMemPoolGetAttribute(pool, CU_MEMPOOL_ATTR_USED_MEM_CURRENT, &bytes);
    return bytes;
}

/* Returns the link to a cache, or the null link at the end. `device` matters only for GRAPH_CACHE. */
static struct cache **link_to(CUmemoryPool pool, CUdevice device)
{
    struct cache **link = &caches;
    while (*link != nullptr && ((*link)->pool != pool || (pool == GRAPH_CACHE && (*link)->device != device)))
        link = &(*link)->next;
    return link;
}

/* Returns nullptr without memory. */
static struct cache *find_or_add(CUmemoryPool pool, CUdevice device)
{
    struct cache **link = link_to(pool, device);
    if (*link != nullptr)
        return *link;
    *link = malloc(sizeof **link);
    if (*link != nullptr)
        **link = (struct cache){.pool = pool, .device = device, .denied_above_bytes = UINT64_MAX};
    return *link;
}

static void set_counted(struct cache *cache, int slot, uint64_t bytes)
{
    if (cache->pool == GRAPH_CACHE)
        ledger_add(slot, COUNTER_RESIDENT, bytes - cache->counted_bytes); /* It wraps around if the cache has shrunk. */
    cache->counted_bytes = bytes;
    if (bytes <= cache->denied_above_bytes)
        cache->denied_above_bytes = UINT64_MAX;
}

void caches_add_pool(CUmemoryPool pool, CUdevice device, bool is_exportable)
{
    if (!lock_caches())
        return;
    struct cache *cache = find_or_add(pool, device);
    if (cache != nullptr)
        cache->is_exportable = is_exportable;
    if (is_exportable)
        has_exportable_pools = true;
    unlock_caches();
}

void caches_remove_pool(CUmemoryPool pool)
{
    if (!lock_caches())
        return;
    struct cache **link = link_to(pool, NO_DEVICE);
    struct cache *cache = *link;
    if (cache != nullptr) {
        *link = cache->next;
        free(cache);
    }
    unlock_caches();
}

static CUdevice device_with_default_pool(CUmemoryPool pool)
{
    CUmemoryPool default_pool = nullptr;
    for (CUdevice device = 0; cuda()->cuDeviceGetDefaultMemPool(&default_pool, device) == CUDA_SUCCESS; device++)
        if (default_pool == pool)
            return device;
    return NO_DEVICE;
}

/* The driver creates default pools without passing a hook. An older driver does not describe pools, and has one for each GPU. */
static CUdevice device_of_unknown(CUmemoryPool pool)
{
    unsigned allocation_type = 0;
    CUmemLocation location = {0};
    if (cuda()->cuMemPoolGetAttribute(pool, CU_MEMPOOL_ATTR_ALLOCATION_TYPE, &allocation_type) != CUDA_SUCCESS ||
        cuda()->cuMemPoolGetAttribute(pool, CU_MEMPOOL_ATTR_LOCATION_TYPE, &location.type) != CUDA_SUCCESS ||
        cuda()->cuMemPoolGetAttribute(pool, CU_MEMPOOL_ATTR_LOCATION_ID, &location.id) != CUDA_SUCCESS)
        return device_with_default_pool(pool);
    return location_device(allocation_type, location);
}

CUdevice caches_device_of(CUmemoryPool pool)
{
    if (!lock_caches())
        return device_of_unknown(pool);
    const struct cache *cache = *link_to(pool, NO_DEVICE);
    bool is_known = cache != nullptr;
    CUdevice device = is_known ? cache->device : NO_DEVICE;
    unlock_caches();
    return is_known ? device : device_of_unknown(pool);
}

bool caches_is_exportable(CUmemoryPool pool)
{
    if (!has_exportable_pools || !lock_caches())
        return false;
    const struct cache *cache = *link_to(pool, NO_DEVICE);
    bool is_exportable = cache != nullptr && cache->is_exportable;
    unlock_caches();
    return is_exportable;
}

void caches_count(const struct share *share, CUmemoryPool pool, uint64_t reserved_bytes)
{
    if (!lock_caches())
        return;
    struct cache *cache = find_or_add(pool, share->device);
    if (cache != nullptr)
        set_counted(cache, share->limits.slot, reserved_bytes);
    unlock_caches();
}

bool caches_recount(const struct share *share)
{
    DEFER_CANCELLATION();
    if (!lock_caches())
        return false;
    bool has_changed = false;
    for (struct cache *cache = caches; cache != nullptr; cache = cache->next) {
        if (cache->device != share->device)
            continue;
        uint64_t bytes = caches_reserved_bytes(cache->device, cache->pool);
        has_changed |= bytes != cache->counted_bytes;
        set_counted(cache, share->limits.slot, bytes);
    }
    unlock_caches();
    return has_changed;
}

uint64_t caches_counted_bytes(CUdevice device)
{
    if (!lock_caches())
        return 0;
    uint64_t bytes = 0;
    for (const struct cache *cache = caches; cache != nullptr; cache = cache->next)
        if (cache->device == device)
            bytes = size_sum(bytes, cache->counted_bytes);
    unlock_caches();
    return bytes;
}

void caches_deny_above(CUdevice device, CUmemoryPool pool, uint64_t bytes)
{
    if (!lock_caches())
        return;
    struct cache *cache = *link_to(pool, device);
    if (cache != nullptr)
        cache->denied_above_bytes = bytes;
    was_growth_denied = true;
    unlock_caches();
}

bool caches_has_denied_growth(CUdevice device, CUmemoryPool pool)
{
    if (!was_growth_denied || !lock_caches())
        return false;
    const struct cache *cache = *link_to(pool, device);
    bool has_denied = cache != nullptr && cache->denied_above_bytes != UINT64_MAX;
    unlock_caches();
    return has_denied;
}

bool caches_has_graphs(void)
{
    return has_graphs;
}

void caches_pin_graphs(void)
{
    has_graphs = true;
    graph_pins++;
}

void caches_unpin_graphs(void)
{
    graph_pins--;
}

static bool trim(struct cache *cache, int slot)
{
    uint64_t before_bytes = caches_reserved_bytes(cache->device, cache->pool);
    if (cache->pool != GRAPH_CACHE)
        cuda()->cuMemPoolTrimTo(cache->pool, 0);
    else if (graph_pins == 0)
        cuda()->cuDeviceGraphMemTrim(cache->device);
    uint64_t after_bytes = caches_reserved_bytes(cache->device, cache->pool);
    bool has_shrunk = after_bytes < before_bytes || after_bytes < cache->counted_bytes;
    set_counted(cache, slot, after_bytes);
    return has_shrunk;
}

bool caches_trim(const struct share *share)
{
    DEFER_CANCELLATION();
    if (!lock_caches())
        return false;
    bool has_shrunk = false;
    for (struct cache *cache = caches; cache != nullptr; cache = cache->next)
        if (cache->device == share->device && trim(cache, share->limits.slot))
            has_shrunk = true;
    unlock_caches();
    return has_shrunk;
}
