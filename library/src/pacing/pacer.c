#include "pacing/pacer.h"

#include "pacing/account.h"
#include "pacing/utilization.h"
#include "pacing/visit.h"
#include "share/ledger.h"
#include "share/limits.h"
#include "share/share.h"
#include "system/clock.h"

#define SETTLE_EVERY_NS (MILLISECOND_NS / 10)
#define COMPARE_EVERY_NS SECOND_NS

/* The driver keeps 72 samples, which are at least 12 s. */
#define LONGEST_SPAN_NS (10 * SECOND_NS)

/* A longer time without a launch counts as this much. Together with a pause, it is too short for a lane to expire. */
#define LONGEST_GAP_NS SECOND_NS

void pacer_init(struct pacer *pacer, CUcontext context)
{
    struct share share;
    struct visit visit = visit_begin(context);
    bool has_share = visit.is_inside && share_of_current_context(&share) == CUDA_SUCCESS;
    visit_end(visit);
    pacer->context = context;
    pacer->scale = 1;
    if (!has_share)
        return;
    pacer->uuid = share.limits.uuid;
    pacer->account = &ledger()->pacing[share.limits.slot];
    account_take_totals(pacer->account, &pacer->compared_totals);
}

static bool has_several_gpus(void)
{
    int count = 0;
    for (int slot = 0; slot < LIMITS_SLOTS; slot++)
        count += limits_file()->slots[slot].is_active != 0;
    return count > 1;
}

static void compare_with_nvml(struct pacer *pacer, int cores_percent)
{
    int64_t span_ns = pacer->compared_at_ns == 0 ? COMPARE_EVERY_NS : pacer->now_ns - pacer->compared_at_ns;
    struct utilization utilization = utilization_read(pacer->uuid, time_min(span_ns, LONGEST_SPAN_NS));
    struct totals totals = account_take_totals(pacer->account, &pacer->compared_totals);
    if (span_ns > LONGEST_SPAN_NS)
        totals = (struct totals){0}; /* they are of a longer time than NVML's samples */
    int lanes = account_count_lanes(pacer->account, pacer->now_ns);
    bool was_alone = pacer->neighbors.count == 0;
    neighbors_update(&pacer->neighbors, utilization, cores_percent, pacer->now_ns);
    if (was_alone != (pacer->neighbors.count == 0))
        pacer->history = (struct history){0}; /* the old scale no longer applies */
    scale_add(&pacer->history, span_ns, totals, utilization, lanes);
    pacer->compared_at_ns = pacer->now_ns;
    pacer->has_other_gpus = has_several_gpus();
}

static void book(struct pacer *pacer, struct totals totals)
{
    account_add_totals(pacer->account, totals);
    struct rate rate = {.percent = pacer->percent, .savings_percent = pacer->savings_percent};
    account_charge(pacer->account, (int64_t)((double)totals.charged_ns * pacer->scale), rate, pacer->now_ns);
}

static void settle_lane(struct pacer *pacer, struct lane *lane)
{
    for (const struct timed_launch *launch = lane_oldest(lane); launch != nullptr; launch = lane_oldest(lane)) {
        struct measurement measurement;
        CUresult result = timer_read(&launch->timer, &measurement);
        if (result == CUDA_ERROR_NOT_READY)
            return;
        if (result == CUDA_SUCCESS)
            book(pacer, prices_settle(&pacer->prices, &launch->bill, measurement, pacer->percent));
        lane_pop(lane);
    }
}

static void settle(struct pacer *pacer)
{
    pacer->recent_lanes = account_count_lanes(pacer->account, pacer->now_ns);
    pacer->scale = scale_of(&pacer->history, pacer->recent_lanes, pacer->neighbors.count);
    if (pacer->has_graphs)
        pacer->scale = scale_without_copies(&pacer->history, pacer->scale);
    struct visit visit = visit_begin(pacer->context);
    for (struct lane *lane = pacer->lanes; lane < pacer->lanes + LANES; lane++)
        settle_lane(pacer, lane);
    visit_end(visit);
    pacer->settled_at_ns = pacer->now_ns;
}

/* A program that waits for a peer or rests has not given up its streams. If they expired, its next launches would be charged as
 * if none overlapped, and an untimed wait would raise the scale for minutes. */
static void keep_lanes(const struct pacer *pacer, int64_t gap_ns)
{
    if (gap_ns <= LONGEST_GAP_NS)
        return;
    for (const struct lane *lane = pacer->lanes; lane < pacer->lanes + LANES; lane++)
        if (lane->number != 0)
            account_keep_lane(pacer->account, lane->number, gap_ns - LONGEST_GAP_NS, pacer->now_ns);
}

void pacer_refresh(struct pacer *pacer)
{
    struct limits limits;
    int64_t refreshed_at_ns = pacer->now_ns;
    pacer->percent = NO_LIMIT_PERCENT;
    pacer->now_ns = clock_now_ns();
    if (pacer->uuid == nullptr || !limits_of_gpu(pacer->uuid, &limits) || limits.cores_percent == NO_LIMIT_PERCENT)
        return;
    keep_lanes(pacer, pacer->now_ns - refreshed_at_ns);
    if (pacer->compared_at_ns == 0 || pacer->now_ns - pacer->compared_at_ns >= COMPARE_EVERY_NS)
        compare_with_nvml(pacer, limits.cores_percent);
    pacer->percent = neighbors_limit_percent(&pacer->neighbors, limits.cores_percent, limits.ceiling_percent);
    pacer->savings_percent = limits.ceiling_percent > limits.cores_percent ? limits.cores_percent : 0;
    if (pacer->percent == NO_LIMIT_PERCENT)
        account_drop_savings(pacer->account, pacer->now_ns); /* this launch is free, so its time is not unused */
    else if (pacer->now_ns - pacer->settled_at_ns >= SETTLE_EVERY_NS)
        settle(pacer);
}

struct timer *pacer_charge(struct pacer *pacer, struct bill bill, CUstream stream)
{
    book(pacer, (struct totals){.charged_ns = bill.prepaid_ns});
    struct lane *lane = bill.weight == 0 ? nullptr : lanes_take(pacer->lanes, stream, pacer->now_ns);
    if (lane == nullptr)
        return nullptr;
    if (lane->number == 0)
        lane->number = account_new_lane(pacer->account);
    account_use_lane(pacer->account, lane->number, pacer->now_ns);
    return lane_push(lane, bill);
}

void pacer_destroy_events(const struct pacer *pacer)
{
    struct visit visit = visit_begin(pacer->context);
    for (const struct lane *lane = pacer->lanes; visit.is_inside && lane < pacer->lanes + LANES; lane++)
        for (int index = 0; index < LANE_LENGTH; index++)
            timer_destroy_events(&lane->launches[index].timer);
    visit_end(visit);
}
