/* A process makes its request pending in the ledger, and only then reads the usage. So two processes that race see each other,
 * and neither holds a lock that could block the other.
 */
#include "usage/admission.h"

#include "driver/driver.h"
#include "driver/streams.h"
#include "registry/registration.h"
#include "system/clock.h"
#include "usage/books.h"
#include "usage/caches.h"
#include "usage/identity.h"
#include "usage/usage.h"

/* dra-plugin does not act on an overrun of this size: docs/operate/overruns.md. */
#define TOLERATED_BYTES GIB

/* The random waits double up to 64 ms, and take about half a second in all. */
enum { CONTENDED_ATTEMPTS = 20, MAX_DOUBLINGS = 6 };

enum verdict { FITS, CONTENDED, TOO_LARGE };

static const struct usage allowed_excess[] = {
    [ALLOW_NOTHING] = {0},
    [ALLOW_MANAGED] = {.resident_bytes = UINT64_MAX},
    [ALLOW_IMMOVABLE] = {.resident_bytes = TOLERATED_BYTES},
    [ALLOW_POOL_STEP] = {.resident_bytes = TOLERATED_BYTES, .total_bytes = POOL_STEP_BYTES},
    [ALLOW_FIRST_CONTEXT] = {.resident_bytes = TOLERATED_BYTES, .total_bytes = TOLERATED_BYTES},
};

static bool fits(const struct limits *limits, struct usage usage, enum allowance allowance)
{
    struct usage excess = allowed_excess[allowance];
    return usage.resident_bytes <= size_sum(limits->resident_bytes, excess.resident_bytes) &&
           usage.total_bytes <= size_sum(limits->memory_bytes, excess.total_bytes);
}

/* Only a fresh reading may deny. */
static bool surely_fits(const struct limits *limits, enum allowance allowance)
{
    struct usage estimate;
    return usage_estimate(limits, &estimate) && fits(limits, estimate, allowance);
}

/* The request stays pending only if it fits. */
static enum verdict attempt(const struct limits *limits, uint64_t bytes, enum allowance allowance)
{
    ledger_add(limits->slot, COUNTER_PENDING, bytes);
    usage_note_request(limits, bytes);
    if (surely_fits(limits, allowance))
        return FITS;
    struct reading reading = usage_read(limits);
    if (fits(limits, usage_plus(reading.usage, size_max(reading.pending_bytes, bytes)), allowance))
        return FITS;
    ledger_subtract(limits->slot, COUNTER_PENDING, bytes);
    return fits(limits, usage_plus(reading.usage, bytes), allowance) ? CONTENDED : TOO_LARGE;
}

/* The program's signals must not use up the attempts. */
static void wait_for(int64_t duration_ns)
{
    int64_t deadline_ns = clock_now_ns() + duration_ns;
    for (int64_t left_ns = duration_ns; left_ns > 0; left_ns = deadline_ns - clock_now_ns())
        clock_sleep_ns(left_ns);
}

/* If only other pending requests are in the way, they may be denied or counted twice, so it is worth waiting for them. */
static bool try_to_reserve(const struct share *share, uint64_t bytes, enum allowance allowance)
{
    if (bytes == 0)
        return true;
    if (bytes > share->limits.memory_bytes)
        return false;
    identity_ensure(share);
    for (unsigned i = 0; i < CONTENDED_ATTEMPTS; i++) {
        enum verdict verdict = attempt(&share->limits, bytes, allowance);
        if (verdict != CONTENDED)
            return verdict == FITS;
        wait_for(clock_random(MILLISECOND_NS << size_min(i, MAX_DOUBLINGS)));
    }
    return false;
}

/* A context can end without passing a hook, as with cuCtxDetach, and its managed memory with it. */
static bool is_freed_managed_memory(const struct entry *entry, const void *unused)
{
    (void)unused;
    unsigned is_managed = 0;
    return entry->counter == COUNTER_MANAGED &&
           cuda()->cuPointerGetAttribute(&is_managed, CU_POINTER_ATTRIBUTE_IS_MANAGED, entry->key) == CUDA_ERROR_INVALID_VALUE;
}

/* Does what the driver does before it fails on a full GPU. Returns whether the usage may have fallen. */
static bool make_room(const struct share *share)
{
    CUstreamCaptureMode mode = capture_relax();
    bool has_trimmed = caches_trim(share);
    bool has_corrected = books_remove_if(is_freed_managed_memory, nullptr);
    capture_restore(mode);
    return has_trimmed || has_corrected;
}

CUresult admission_reserve(const struct share *share, uint64_t bytes, enum allowance allowance)
{
    RETURN_ON_ERROR(registration_repeat(limits_file()));
    if (try_to_reserve(share, bytes, allowance))
        return CUDA_SUCCESS;
    return make_room(share) && try_to_reserve(share, bytes, allowance) ? CUDA_SUCCESS : CUDA_ERROR_OUT_OF_MEMORY;
}

CUresult admission_reserve_growth(const struct share *share, growth_function *growth, void *argument, uint64_t *bytes)
{
    RETURN_ON_ERROR(registration_repeat(limits_file()));
    *bytes = growth(argument);
    if (try_to_reserve(share, *bytes, ALLOW_IMMOVABLE))
        return CUDA_SUCCESS;
    if (!make_room(share))
        return CUDA_ERROR_OUT_OF_MEMORY;
    *bytes = growth(argument);
    return try_to_reserve(share, *bytes, ALLOW_IMMOVABLE) ? CUDA_SUCCESS : CUDA_ERROR_OUT_OF_MEMORY;
}

void admission_end(const struct share *share, uint64_t bytes)
{
    ledger_subtract(share->limits.slot, COUNTER_PENDING, bytes);
}

bool admission_confirm(const struct share *share, uint64_t most_bytes, enum allowance allowance)
{
    const struct limits *limits = &share->limits;
    identity_ensure(share);
    usage_note_request(limits, most_bytes);
    bool is_bounded = most_bytes < limits->memory_bytes;
    if ((is_bounded && surely_fits(limits, allowance)) || fits(limits, usage_read(limits).usage, allowance))
        return true;
    return make_room(share) && fits(limits, usage_read(limits).usage, allowance);
}
