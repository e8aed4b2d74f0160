/* A process makes its request pending in the ledger, and only then takes the usage as final. So two processes that race see each
 * other, and neither holds a lock that could block the other.
 */
#include "usage/admission.h"

#include "driver/driver.h"
#include "driver/streams.h"
#include "registry/registration.h"
#include "system/clock.h"
#include "usage/books.h"
#include "usage/caches.h"
#include "usage/identity.h"
#include "usage/releases.h"
#include "usage/rows.h"

/* The driver creates one context at a time, so a dozen workers need seconds. A stopped process delays a denial by this long. */
#define MAX_WAIT_NS (5 * SECOND_NS)
#define TRIAL_POLL_NS (10 * MILLISECOND_NS)

/* Each reading takes the driver's global lock, so the random waits between two double, up to 256 ms. */
enum { MAX_DOUBLINGS = 8 };

/* A request is CONTENDED if only memory that may yet go away is in its way. */
enum verdict { FITS, CONTENDED, TOO_LARGE };

static const struct usage allowed_excess[] = {
    [ALLOW_NOTHING] = {0},
    [ALLOW_MANAGED] = {.resident_bytes = UINT64_MAX},
    [ALLOW_IMMOVABLE] = {.resident_bytes = TOLERATED_BYTES},
    [ALLOW_POOL_STEP] = {.resident_bytes = TOLERATED_BYTES, .total_bytes = POOL_STEP_BYTES},
    [ALLOW_TOLERATED] = {.resident_bytes = TOLERATED_BYTES, .total_bytes = TOLERATED_BYTES},
};

struct request {
    const struct share *share;
    struct usage excess;
    uint64_t bytes;
    growth_function *growth; /* computes `bytes`, unless it is nullptr */
    void *argument;
};

static bool fits(const struct request *request, struct usage usage)
{
    const struct limits *limits = &request->share->limits;
    return usage.resident_bytes <= size_sum(limits->resident_bytes, request->excess.resident_bytes) &&
           usage.total_bytes <= size_sum(limits->memory_bytes, request->excess.total_bytes);
}

/* Only a fresh reading may deny. */
static bool surely_fits(const struct request *request, uint64_t further_bytes)
{
    struct usage estimate;
    return usage_estimate(&request->share->limits, &estimate) && fits(request, usage_plus(estimate, further_bytes));
}

static bool has_trial(int slot, const struct ledger_row *first)
{
    const struct ledger_row *end = ledger()->rows + ledger_row_count();
    for (const struct ledger_row *row = first; row < end; row++)
        if (row_has_trial(row, slot))
            return true;
    return false;
}

/* Asks NVML whether further bytes fit. A pending request may fail, or be counted twice. A trial of a row from `first` on may be
 * undone if the share is exceeded. One that ends during the reading may still be in it, so the trials are read before it too. */
static enum verdict judge(const struct request *request, uint64_t further_bytes, const struct ledger_row *first)
{
    const struct limits *limits = &request->share->limits;
    bool had_trial = has_trial(limits->slot, first);
    struct reading reading = usage_read(limits);
    struct usage usage = usage_plus(reading.usage, further_bytes);
    if (fits(request, usage))
        return fits(request, usage_plus(usage, reading.pending_bytes)) ? FITS : CONTENDED;
    bool is_exceeded =
        !fits(&(struct request){.share = request->share, .excess = allowed_excess[ALLOW_IMMOVABLE]}, reading.usage);
    return is_exceeded && (had_trial || has_trial(limits->slot, first)) ? CONTENDED : TOO_LARGE;
}

/* A request becomes pending only if it seems to fit, so that one which is too large is in no other's way. */
static enum verdict claim(const struct request *request)
{
    const struct limits *limits = &request->share->limits;
    uint64_t margin_bytes = ESTIMATE_MARGIN_BYTES;
    if (!surely_fits(request, size_sum(request->bytes, margin_bytes))) {
        enum verdict verdict = judge(request, request->bytes, ledger()->rows);
        if (verdict != FITS)
            return verdict;
        margin_bytes = 0;
    }
    ledger_add(limits->slot, COUNTER_PENDING, request->bytes);
    usage_note_request(limits, request->bytes);
    if (surely_fits(request, margin_bytes) || judge(request, 0, ledger()->rows) == FITS)
        return FITS;
    ledger_subtract(limits->slot, COUNTER_PENDING, request->bytes);
    return CONTENDED;
}

/* Another thread can make the same thing grow meanwhile, and the request is then smaller. */
static enum verdict attempt(struct request *request)
{
    if (request->growth != nullptr)
        request->bytes = request->growth(request->argument);
    if (request->bytes == 0)
        return FITS;
    identity_ensure(request->share);
    enum verdict verdict = claim(request);
    bool has_shrunk = verdict == TOO_LARGE && request->growth != nullptr && request->growth(request->argument) < request->bytes;
    return has_shrunk ? CONTENDED : verdict;
}

/* Of several trials that do not fit together, the one in the last row is undone first. The others then measure again. */
static enum verdict measure(struct request *request)
{
    return judge(request, 0, ledger_own_row() + 1);
}

static bool contend(enum verdict (*decide)(struct request *), struct request *request)
{
    enum verdict verdict = decide(request);
    int64_t deadline_ns = verdict == CONTENDED ? clock_now_ns() + MAX_WAIT_NS : 0;
    for (unsigned round = 0; verdict == CONTENDED; round++) {
        int64_t left_ns = deadline_ns - clock_now_ns();
        if (left_ns <= 0)
            break;
        clock_sleep_ns((int64_t)size_min(clock_random(MILLISECOND_NS << size_min(round, MAX_DOUBLINGS)), left_ns));
        verdict = decide(request);
    }
    return verdict == FITS;
}

/* A context can end unnoticed, as with cuCtxDetach, and its managed memory with it. */
static bool is_freed_managed_memory(const struct entry *entry, const void *unused)
{
    (void)unused;
    unsigned is_managed = 0;
    return entry->book == BOOK_ADDRESSES && entry->counter == COUNTER_MANAGED &&
           cuda()->cuPointerGetAttribute(&is_managed, CU_POINTER_ATTRIBUTE_IS_MANAGED, entry->key) == CUDA_ERROR_INVALID_VALUE;
}

/* Does what the driver does before it fails on a full GPU. Returns whether the usage may have fallen. */
static bool make_room(const struct share *share, const struct releases *releases)
{
    CUstreamCaptureMode mode = capture_relax();
    bool has_collected = releases_collect(releases);
    bool has_trimmed = caches_trim(share);
    bool has_corrected = books_remove_if(is_freed_managed_memory, nullptr);
    capture_restore(mode);
    return has_collected || has_trimmed || has_corrected;
}

/* Programs probe for the largest size by failing, so a request that would not fit even without the caches waits for nothing. */
static bool is_worth_waiting(const struct request *request)
{
    struct usage usage = usage_plus(usage_read(&request->share->limits).usage, request->bytes);
    uint64_t cached_bytes = caches_counted_bytes(request->share->device);
    return fits(request,
                (struct usage){size_left(usage.resident_bytes, cached_bytes), size_left(usage.total_bytes, cached_bytes)});
}

/* Repeats a failed attempt after each release of memory. Another thread may collect one at any time, so they are counted before
 * the trimming. */
static bool insist(enum verdict (*decide)(struct request *), struct request *request)
{
    struct releases releases = releases_so_far(request->share->device);
    bool has_waited = false;
    for (;;) {
        unsigned pending = releases_count(&releases);
        if ((make_room(request->share, &releases) || has_waited) && contend(decide, request))
            return true;
        if (pending == 0 || !is_worth_waiting(request) || !releases_wait(&releases, pending))
            return false;
        has_waited = true;
    }
}

static CUresult reserve(struct request *request)
{
    RETURN_ON_ERROR(registration_repeat(limits_file()));
    return contend(attempt, request) || insist(attempt, request) ? CUDA_SUCCESS : CUDA_ERROR_OUT_OF_MEMORY;
}

CUresult admission_reserve(const struct share *share, uint64_t bytes, enum allowance allowance)
{
    return reserve(&(struct request){.share = share, .excess = allowed_excess[allowance], .bytes = bytes});
}

CUresult admission_reserve_at_once(const struct share *share, uint64_t bytes)
{
    RETURN_ON_ERROR(registration_repeat(limits_file()));
    return attempt(&(struct request){.share = share, .bytes = bytes}) == FITS ? CUDA_SUCCESS : CUDA_ERROR_OUT_OF_MEMORY;
}

CUresult admission_reserve_growth(const struct share *share, growth_function *growth, void *argument, uint64_t *bytes)
{
    struct request request = {.share = share, .excess = allowed_excess[ALLOW_IMMOVABLE], .growth = growth, .argument = argument};
    RETURN_ON_ERROR(reserve(&request));
    *bytes = request.bytes;
    return CUDA_SUCCESS;
}

void admission_end(const struct share *share, uint64_t bytes)
{
    ledger_subtract(share->limits.slot, COUNTER_PENDING, bytes);
}

void admission_begin_trial(const struct share *share)
{
    ledger_add(share->limits.slot, COUNTER_RESIDENT, ROW_TRIAL);
}

void admission_end_trial(const struct share *share)
{
    ledger_subtract(share->limits.slot, COUNTER_RESIDENT, ROW_TRIAL);
}

void admission_await_trials(const struct share *share)
{
    int64_t deadline_ns = clock_now_ns() + MAX_WAIT_NS;
    while (has_trial(share->limits.slot, ledger()->rows) && clock_now_ns() <= deadline_ns)
        clock_sleep_ns(TRIAL_POLL_NS);
}

static bool confirm(struct request request, uint64_t most_bytes)
{
    const struct share *share = request.share;
    identity_ensure(share);
    usage_note_request(&share->limits, most_bytes);
    bool is_bounded = most_bytes < share->limits.memory_bytes;
    if ((is_bounded && surely_fits(&request, ESTIMATE_MARGIN_BYTES)) || contend(measure, &request))
        return true;
    struct releases releases = releases_so_far(share->device);
    return make_room(share, &releases) && contend(measure, &request);
}

bool admission_confirm(const struct share *share, uint64_t most_bytes, enum allowance allowance)
{
    return confirm((struct request){.share = share, .excess = allowed_excess[allowance]}, most_bytes);
}

/* A share that is beyond the tolerance already, such as that of a borrower that was told to stop, may need another kernel to save
 * its work. */
static uint64_t excess_for_code(uint64_t used_bytes, uint64_t limit_bytes)
{
    uint64_t overrun_bytes = size_left(used_bytes, limit_bytes);
    return size_sum(overrun_bytes > TOLERATED_BYTES ? overrun_bytes : 0, TOLERATED_BYTES);
}

struct usage admission_excess_for_code(const struct share *share)
{
    if (surely_fits(&(struct request){.share = share, .excess = allowed_excess[ALLOW_TOLERATED]}, 0))
        return allowed_excess[ALLOW_TOLERATED];
    struct usage usage = usage_read(&share->limits).usage;
    return (struct usage){excess_for_code(usage.resident_bytes, share->limits.resident_bytes),
                          excess_for_code(usage.total_bytes, share->limits.memory_bytes)};
}

bool admission_confirm_code(const struct share *share, struct usage excess)
{
    return confirm((struct request){.share = share, .excess = excess}, UINT64_MAX);
}

bool admission_give_back(const struct share *share)
{
    struct request request = {.share = share, .excess = allowed_excess[ALLOW_POOL_STEP]};
    return contend(measure, &request) || insist(measure, &request);
}
