#include "pacing/pauses.h"

#include "pacing/account.h"
#include "pacing/debt.h"
#include "pacing/pacers.h"
#include "system/clock.h"

/* A resize, a refund or a neighbor's exit takes effect after this time. */
#define LONGEST_SLEEP_NS (100 * MILLISECOND_NS)
#define SHORTEST_SLEEP_NS (MILLISECOND_NS / 10)

/* This many keep the GPU busy while the next one waits. */
enum { MAX_UNPRICED = 8 };

/* A stream can depend on something that the program does only after this launch. Then no launch waits for a price for a while. */
#define PATIENCE_NS (2 * SECOND_NS)
#define IMPATIENCE_NS (60 * SECOND_NS)

/* A signal can end the sleep early. The callers compare the clock with a deadline, so it neither shortens nor extends a pause. */
static bool sleep_unlocked(struct pacer *pacer, int64_t duration_ns)
{
    if (!pacers_sleep(pacer, time_min(duration_ns, LONGEST_SLEEP_NS)))
        return false;
    pacer_refresh(pacer);
    return true;
}

static bool has_many_unpriced(struct pacer *pacer, CUstream stream)
{
    const struct lane *lane = lanes_take(pacer->lanes, stream, pacer->now_ns);
    return lane != nullptr && lane->unpriced_count >= MAX_UNPRICED;
}

bool pause_for_prices(struct pacer *pacer, CUstream stream)
{
    int64_t began_ns = pacer->now_ns;
    while (pacer->percent != NO_LIMIT_PERCENT && pacer->now_ns >= pacer->impatient_until_ns && has_many_unpriced(pacer, stream)) {
        int64_t waited_ns = pacer->now_ns - began_ns;
        if (waited_ns >= PATIENCE_NS)
            pacer->impatient_until_ns = pacer->now_ns + IMPATIENCE_NS;
        else if (!sleep_unlocked(pacer, time_max(waited_ns / 4, SHORTEST_SLEEP_NS)))
            return false;
    }
    return true;
}

/* A program with several streams pauses where it has synchronized. If it does not do so in time, each stream still gets one
 * launch between two pauses. */
static bool can_postpone(struct pacer *pacer, CUstream stream, int64_t debt_ns)
{
    if (!lanes_may_overlap(pacer->lanes, pacer->now_ns - MAX_DEBT_NS - SECOND_NS))
        return false;
    return !debt_needs_urgent_pause(debt_ns) || lanes_is_unused_since(pacer->lanes, stream, pacer->resumed_at_ns);
}

/* The deadline never moves back, so the container's other threads and processes cannot starve this one. */
bool pause_for_debt(struct pacer *pacer, CUstream stream)
{
    int64_t debt_ns = account_debt_ns(pacer->account, pacer->now_ns);
    if (!debt_needs_pause(debt_ns) || can_postpone(pacer, stream, debt_ns))
        return true;
    int64_t deadline_ns = pacer->now_ns + debt_pause_ns(debt_ns);
    while (pacer->percent != NO_LIMIT_PERCENT && pacer->now_ns < deadline_ns) {
        if (!sleep_unlocked(pacer, deadline_ns - pacer->now_ns))
            return false;
        debt_ns = account_debt_ns(pacer->account, pacer->now_ns);
        deadline_ns = time_min(deadline_ns, pacer->now_ns + debt_pause_ns(debt_ns));
    }
    pacer->resumed_at_ns = pacer->now_ns;
    return true;
}
