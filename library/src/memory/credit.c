#include "memory/credit.h"

#include "share/ledger.h"
#include "system/sizes.h"
#include "usage/admission.h"
#include "usage/caches.h"
#include "usage/usage.h"

#include <stdatomic.h>

#define MAX_CREDIT_BYTES (64 * MIB)
#define NO_CREDIT UINT64_MAX

/* Threads can mix up two grants. That is harmless, because both are for the container's only GPU. */
static _Atomic uint64_t spent_bytes = NO_CREDIT;
static _Atomic CUmemoryPool granted_pool;
static _Atomic CUdevice granted_device;
static atomic_bool is_unsettled;

/* Only a process whose PID is known gets a credit. The row of one that has exited loses its PID with the next reading. */
static unsigned count_holders(void)
{
    unsigned holders = 0;
    const struct ledger_row *rows = ledger()->rows;
    for (unsigned count = ledger_row_count(); count > 0; count--)
        holders += rows[count - 1].pid != 0;
    return holders;
}

/* All processes of the container together must hide no more than the margin. */
static uint64_t credit_bytes(void)
{
    return size_min(size_left(ESTIMATE_MARGIN_BYTES / size_max(count_holders(), 1), POOL_STEP_BYTES), MAX_CREDIT_BYTES);
}

/* The estimate may be old, because a new reading for each credit would cost more than the checks. It misses only memory that is
 * never denied, and the settlement takes a new reading if a pool has grown. */
static bool has_room(void)
{
    struct limits limits;
    if (!limits_of_only_gpu(&limits))
        return false;
    struct usage usage = usage_plus(usage_last_estimate(&limits), ESTIMATE_MARGIN_BYTES);
    return usage.resident_bytes <= limits.resident_bytes && usage.total_bytes <= limits.memory_bytes;
}

bool credit_grant(const struct share *share, CUmemoryPool pool, uint64_t bytes)
{
    /* Other processes must see the growth, and without the PID they see only what this one has counted. */
    if (ledger_own_row()->pid == 0 || !has_room())
        return false;
    granted_pool = pool;
    granted_device = share->device;
    spent_bytes = 0;
    return bytes <= credit_bytes();
}

bool credit_spend(CUmemoryPool pool, uint64_t bytes)
{
    uint64_t spent = spent_bytes;
    if (spent == NO_CREDIT || pool != granted_pool)
        return false;
    uint64_t sum = size_sum(spent, bytes);
    if (sum > credit_bytes() || !has_room() || !atomic_compare_exchange_strong(&spent_bytes, &spent, sum))
        return false;
    if (!is_unsettled)
        is_unsettled = true;
    return true;
}

void credit_settle(void)
{
    spent_bytes = NO_CREDIT;
    struct share share;
    if (!atomic_exchange(&is_unsettled, false) || share_of_device(granted_device, &share) != CUDA_SUCCESS)
        return;
    /* A pool that is smaller than before may have shrunk further, and grown again. The memory is in use, so it is not undone. */
    if (caches_recount(&share))
        admission_confirm(&share, MAX_CREDIT_BYTES + POOL_STEP_BYTES, ALLOW_POOL_STEP);
}
