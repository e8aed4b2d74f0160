#include "pacing/pacer.h"

#include "driver/driver.h"
#include "driver/streams.h"
#include "share/ledger.h"
#include "share/share.h"
#include "system/cancellation.h"

#include <stdlib.h>

#define READING_AGE_NS SECOND_NS

/* A program that gets into debt is not paused by an older reading, which may lack a new neighbor or its copies. And one that only
 * NVML sees would run and pause for seconds at a time. */
#define FRESH_READING_AGE_NS (200 * MILLISECOND_NS)

/* An open run for which the program does not wait is taken to have ended after this time. */
#define LONGEST_UNSEEN_NS (2 * SECOND_NS)

/* The list only grows, so it is searched without the lock. A forked child takes no lock here: its driver calls fail first. */
static struct pacer *_Atomic pacers;
static pthread_mutex_t list_mutex = PTHREAD_MUTEX_INITIALIZER;

static struct pacer *find(CUcontext context)
{
    struct pacer *pacer = pacers;
    while (pacer != nullptr && pacer->context != context)
        pacer = pacer->next;
    return pacer;
}

static struct pacer *claim(CUcontext context)
{
    pthread_mutex_lock(&list_mutex);
    struct pacer *pacer = find(context);
    if (pacer == nullptr)
        pacer = find(nullptr);
    if (pacer == nullptr) {
        pacer = calloc(1, sizeof *pacer);
        if (pacer != nullptr) {
            pthread_mutex_init(&pacer->mutex, nullptr);
            pacer->next = pacers;
            pacers = pacer;
        }
    }
    if (pacer != nullptr)
        pacer->context = context;
    pthread_mutex_unlock(&list_mutex);
    return pacer;
}

static void set_up(struct pacer *pacer, CUcontext context)
{
    lanes_clear(&pacer->lanes);
    for (struct run *run = pacer->lanes.unused; run != nullptr; run = run->next)
        run->start = run->end = nullptr;
    pacer->anchor = (struct anchor){0};
    pacer->steps = (struct steps){0};
    pacer->set_ups++;
    pacer->is_set_up = true;

    CUdevice device = 0;
    struct share share;
    bool has_share = context_device(context, &device) == CUDA_SUCCESS && share_of_device(device, &share) == CUDA_SUCCESS;
    pacer->uuid = has_share ? share.limits.uuid : nullptr;
    struct account *account = has_share ? &ledger()->accounts[share.limits.slot] : nullptr;
    if (account != pacer->account)
        pacer->limits_sequence = UINT64_MAX;
    pacer->account = account;
}

struct pacer *pacer_lock(CUcontext context)
{
    struct pacer *pacer = find(context);
    if (pacer == nullptr)
        pacer = claim(context);
    if (pacer == nullptr)
        return nullptr;
    /* A context can end without passing a hook, but the driver never reuses its ID. Before CUDA 12 the ID stays 0. */
    unsigned long long id = 0;
    cuda()->cuCtxGetId(context, &id);
    pthread_mutex_lock(&pacer->mutex);
    if (!pacer->is_set_up || pacer->context_id != id)
        set_up(pacer, context);
    pacer->context_id = id;
    return pacer;
}

struct pacer *pacer_lock_unchecked(CUcontext context)
{
    struct pacer *pacer = find(context);
    if (pacer == nullptr || !pacer->is_set_up)
        return nullptr;
    pthread_mutex_lock(&pacer->mutex);
    return pacer;
}

void pacer_unlock(struct pacer *pacer)
{
    pthread_mutex_unlock(&pacer->mutex);
}

static void book(const struct pacer *pacer, const struct run *run, struct interval busy)
{
    int64_t unseen_ns = time_max((run->is_late ? run->used_ns + GAP_NS : run->closed_ns) - run->started_ns, 0);
    struct work work = {.ready_ns = run->closed_ns, .busy = busy, .unseen_ns = unseen_ns, .launches = run->launches};
    if (run->is_collective)
        account_waive(pacer->account, busy.to_ns - busy.from_ns);
    else
        account_charge(pacer->account, work, pacer->rate, clock_now_ns());
}

static void settle(struct pacer *pacer, struct lane *lane)
{
    for (struct run *run = lane->oldest; run != nullptr; run = lane->oldest) {
        struct interval busy;
        CUresult result = run_read(run, &pacer->anchor, &busy);
        bool has_limit = pacer->rate.percent != NO_LIMIT_PERCENT;
        if (result == CUDA_ERROR_NOT_READY) {
            /* NVML shows a run before it ends. But it is charged by its events, and never if it spins for ever. */
            if (has_limit && run->state == RUN_CLOSED && pacer->now_ns - run->closed_ns > FRESH_READING_AGE_NS)
                account_exempt(pacer->account, pacer->now_ns);
            return;
        }
        if (result == CUDA_SUCCESS && has_limit)
            book(pacer, run, busy);
        lanes_pop(&pacer->lanes, lane, result == CUDA_SUCCESS ? &busy : nullptr);
    }
}

static void settle_all(struct pacer *pacer)
{
    CUstreamCaptureMode mode = capture_relax();
    for (struct lane *lane = pacer->lanes.all; lane < pacer->lanes.all + pacer->lanes.count; lane++)
        settle(pacer, lane);
    capture_restore(mode);
}

/* A run that is still open may hold a long kernel, against its prediction. */
static void note_unseen(struct pacer *pacer, int64_t now_ns)
{
    if (pacer->rate.percent != NO_LIMIT_PERCENT)
        account_note_unseen(pacer->account, (struct interval){pacer->unseen_until_ns, now_ns});
    pacer->unseen_until_ns = now_ns;
}

static struct rate rate_of(const struct pacer *pacer, const struct limits *limits)
{
    return (struct rate){
        .percent = meter_limit_percent(account_meter(pacer->account), limits->cores_percent, limits->ceiling_percent),
        .savings_percent = limits->ceiling_percent > limits->cores_percent ? limits->cores_percent : 0,
    };
}

/* Call this after the lock was released, with the value from before. */
static bool is_same_context(const struct pacer *pacer, uint64_t set_ups)
{
    return pacer->is_set_up && pacer->set_ups == set_ups;
}

/* Before its first launch with these limits, the process may have worked without any. */
static void note_limits(struct pacer *pacer, const struct limits *limits)
{
    uint32_t sequence = __atomic_load_n(&limits_file()->slots[limits->slot].sequence, __ATOMIC_RELAXED);
    if (sequence != pacer->limits_sequence)
        account_exempt(pacer->account, pacer->now_ns);
    pacer->limits_sequence = sequence;
}

static bool is_reading_due(struct pacer *pacer)
{
    bool has_paused = pacer->now_ns - pacer->steps.resumed_ns < LONGEST_PAUSE_NS;
    bool gets_into_debt = !has_paused && account_debt_ns(pacer->account, pacer->now_ns) > FREE_DEBT_NS;
    bool is_unseen = (double)pacer->now_ns - account_meter(pacer->account).missed_at_ns < LONGEST_PAUSE_NS;
    int64_t age_ns = gets_into_debt || (has_paused && is_unseen) ? FRESH_READING_AGE_NS : READING_AGE_NS;
    return account_claim_reading(pacer->account, age_ns, pacer->rate, pacer->now_ns);
}

static bool read_nvml(struct pacer *pacer, const struct limits *limits)
{
    struct account *account = pacer->account;
    struct rate rate = pacer->rate;
    uint64_t set_ups = pacer->set_ups;
    pthread_mutex_unlock(&pacer->mutex);
    struct utilization utilization =
        utilization_read(limits->uuid, (int64_t)account_meter(account).sampled_until_ns, clock_now_ns());
    account_rebill(account, utilization, limits->cores_percent, rate, clock_now_ns());
    pthread_mutex_lock(&pacer->mutex);
    if (!is_same_context(pacer, set_ups))
        return false;
    pacer->rate = rate_of(pacer, limits);
    pacer->now_ns = clock_now_ns();
    return true;
}

bool pacer_refresh(struct pacer *pacer)
{
    struct limits limits;
    bool has_limit = pacer->uuid != nullptr && limits_of_gpu(pacer->uuid, &limits) && limits.cores_percent != NO_LIMIT_PERCENT;
    pacer->rate = has_limit ? rate_of(pacer, &limits) : (struct rate){.percent = NO_LIMIT_PERCENT};
    pacer->now_ns = clock_now_ns();
    settle_all(pacer);
    if (has_limit)
        note_limits(pacer, &limits);
    if (has_limit && is_reading_due(pacer) && !read_nvml(pacer, &limits))
        return false;
    bool is_free = pacer->rate.percent == NO_LIMIT_PERCENT;
    pacer->debt_ns = is_free ? 0 : account_debt_ns(pacer->account, pacer->now_ns);
    if (has_limit && is_free) {
        account_drop_savings(pacer->account, pacer->now_ns); /* this work is free, so its time is not unused */
        account_exempt(pacer->account, pacer->now_ns + SECOND_NS);
    }
    return true;
}

bool pacer_sleep(struct pacer *pacer, int64_t duration_ns)
{
    uint64_t set_ups = pacer->set_ups;
    pthread_mutex_unlock(&pacer->mutex);
    clock_sleep_ns(duration_ns);
    pthread_mutex_lock(&pacer->mutex);
    if (!is_same_context(pacer, set_ups))
        return false;
    int64_t now_ns = clock_now_ns();
    if (lanes_last_open_ns(&pacer->lanes) > time_max(pacer->waited_ns, now_ns - LONGEST_UNSEEN_NS))
        note_unseen(pacer, now_ns);
    return pacer_refresh(pacer);
}

static struct pacer *lock_if_known(CUcontext context)
{
    return context == nullptr || find(context) == nullptr ? nullptr : pacer_lock(context);
}

void pacer_settle_context(CUcontext context)
{
    DEFER_CANCELLATION();
    struct pacer *pacer = lock_if_known(context);
    if (pacer == nullptr)
        return;
    settle_all(pacer);
    pacer->waited_ns = clock_now_ns();
    if (lanes_last_open_ns(&pacer->lanes) != 0)
        note_unseen(pacer, pacer->waited_ns);
    pacer_unlock(pacer);
}

void pacer_forget_context(CUcontext context)
{
    struct pacer *pacer = context == nullptr ? nullptr : find(context);
    if (pacer == nullptr)
        return;
    pacer->is_set_up = false;
    pacer->context = nullptr;
}

static void destroy_event(CUevent event)
{
    if (event != nullptr)
        cuda()->cuEventDestroy_v2(event);
}

void pacer_release_context(CUcontext context)
{
    DEFER_CANCELLATION();
    struct pacer *pacer = lock_if_known(context);
    if (pacer == nullptr)
        return;
    settle_all(pacer);
    lanes_clear(&pacer->lanes);
    destroy_event(pacer->anchor.event);
    for (const struct run *run = pacer->lanes.unused; run != nullptr; run = run->next) {
        destroy_event(run->start);
        destroy_event(run->end);
    }
    pacer_forget_context(context);
    pacer_unlock(pacer);
}
