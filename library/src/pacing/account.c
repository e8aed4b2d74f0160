/* Time is divided into ticks of 66 microseconds, and a ring has a bit for each tick of the last 8 s. A run is charged for the
 * bits that it is the first to set. Each word has 32 ticks, and above them the word's number since the clock started.
 */
#include "pacing/account.h"

#include <string.h>

enum { TICK_SHIFT = 16, WORD_TICKS = 32 };

static_assert(sizeof(struct meter) == METER_WORDS * sizeof(double), "a meter is copied as an array");

static int64_t debt_of(int64_t paid_until_ns, int64_t now_ns)
{
    return time_clamp(paid_until_ns, now_ns - MAX_SAVINGS_NS, now_ns + MAX_DEBT_NS) - now_ns;
}

int64_t account_debt_ns(const struct account *account, int64_t now_ns)
{
    return debt_of(account->paid_until_ns, now_ns);
}

/* Savings are spent first. `work_ns` is negative for a refund. */
static int64_t debt_after(int64_t debt_ns, int64_t work_ns, struct rate rate)
{
    if (debt_ns >= 0 || rate.savings_percent == 0)
        return time_max(time_max(debt_ns, 0) + work_ns * 100 / rate.percent, 0);
    int64_t unpaid_ns = work_ns + debt_ns * rate.savings_percent / 100;
    return unpaid_ns * 100 / (unpaid_ns > 0 ? rate.percent : rate.savings_percent);
}

/* `at_ns` is when the work began, because the time since then has paid for it. */
static void add_work(struct account *account, int64_t work_ns, struct rate rate, int64_t at_ns, int64_t now_ns)
{
    int64_t before_ns = account->paid_until_ns;
    int64_t debt_ns = 0;
    do {
        debt_ns = time_clamp(before_ns, at_ns - MAX_SAVINGS_NS, now_ns + MAX_DEBT_NS) - at_ns;
    } while (!atomic_compare_exchange_weak(&account->paid_until_ns, &before_ns, at_ns + debt_after(debt_ns, work_ns, rate)));
    if (debt_ns < 0 && rate.savings_percent == 0)
        account->lapsed_ns += -debt_ns;
}

void account_drop_savings(struct account *account, int64_t now_ns)
{
    add_work(account, 0, (struct rate){.percent = NO_LIMIT_PERCENT}, now_ns, now_ns);
}

/* Returns the bits of a word that belong to an interval. */
static uint32_t bits_in(int64_t word, struct interval interval)
{
    int64_t first = time_clamp((interval.from_ns >> TICK_SHIFT) - word * WORD_TICKS, 0, WORD_TICKS);
    int64_t end = time_clamp((interval.to_ns >> TICK_SHIFT) - word * WORD_TICKS, first, WORD_TICKS);
    return (uint32_t)((UINT64_C(1) << end) - (UINT64_C(1) << first));
}

static int64_t word_at(int64_t time_ns)
{
    return (time_ns >> TICK_SHIFT) / WORD_TICKS;
}

static int64_t duration_of(uint32_t bits)
{
    return (int64_t)__builtin_popcount(bits) << TICK_SHIFT;
}

/* Returns the bits that were not set. Ticks that the ring has already replaced count as set. */
static uint32_t set_ticks(struct account *account, int64_t word, uint32_t bits, int64_t now_ns)
{
    _Atomic uint64_t *place = &account->ticks[word % TICK_WORDS];
    uint64_t before = *place;
    uint32_t taken = 0;
    do {
        uint32_t lead = (uint32_t)(before >> WORD_TICKS) - (uint32_t)word;
        if (lead != 0 && lead <= word_at(now_ns) - word)
            return 0;
        taken = lead == 0 ? (uint32_t)before : 0;
    } while (!atomic_compare_exchange_weak(place, &before, (uint64_t)word << WORD_TICKS | taken | bits));
    return bits & ~taken;
}

static int64_t count_ticks(const struct account *account, struct interval interval)
{
    int64_t time_ns = 0;
    for (int64_t word = word_at(interval.from_ns); word <= word_at(interval.to_ns); word++) {
        uint64_t ticks = account->ticks[word % TICK_WORDS];
        if (ticks >> WORD_TICKS == (uint32_t)word)
            time_ns += duration_of((uint32_t)ticks & bits_in(word, interval));
    }
    return time_ns;
}

static int64_t unscaled(int64_t work_ns, double scale)
{
    return (int64_t)number_clamp((double)work_ns / scale, 0, MAX_DEBT_NS);
}

/* Only new ticks count toward a launch's highest cost, so launches that start together each have their own. */
void account_charge(struct account *account, struct work work, struct rate rate, int64_t now_ns)
{
    account->unseen_ns += work.unseen_ns;
    double scale = meter_scale(account_meter(account));
    int64_t most_ns = unscaled(MAX_LAUNCH_COST_NS * work.launches * rate.percent / 100, scale);
    int64_t longest_ns = time_min(unscaled(work.busy.to_ns - work.busy.from_ns, scale), most_ns);
    /* The scale takes out neighbors' time slices, so one just before the work belongs to it. That costs at most the work. */
    struct interval busy = {time_max(work.ready_ns, time_min(work.busy.to_ns - longest_ns, work.busy.from_ns)), work.busy.to_ns};
    /* The ticks that are forgiven stay unset, because other launches may have run in them. */
    int64_t timed_ns = 0;
    int64_t word = word_at(busy.from_ns);
    for (; word <= word_at(busy.to_ns) && timed_ns < most_ns; word++)
        timed_ns += duration_of(set_ticks(account, word, bits_in(word, busy), now_ns));
    account_waive(account, time_max(busy.to_ns - (word * WORD_TICKS << TICK_SHIFT), 0));
    if (timed_ns == 0)
        return;
    account->timed_ns += timed_ns;
    add_work(account, (int64_t)((double)timed_ns * scale), rate, busy.from_ns, now_ns);
}

void account_waive(struct account *account, int64_t time_ns)
{
    account->waived_ns += time_ns;
}

void account_note_unseen(struct account *account, struct interval interval)
{
    interval.from_ns = time_max(interval.from_ns, interval.to_ns - MAX_DEBT_NS);
    account->unseen_ns += time_max(interval.to_ns - interval.from_ns - count_ticks(account, interval), 0);
}

void account_exempt(struct account *account, int64_t until_ns)
{
    if (account->exempt_until_ns < until_ns)
        account->exempt_until_ns = until_ns;
}

struct meter account_meter(const struct account *account)
{
    double words[METER_WORDS];
    for (int i = 0; i < METER_WORDS; i++)
        words[i] = number_clamp(account->meter[i], -0x1p62, 0x1p62);
    struct meter meter;
    memcpy(&meter, words, sizeof meter);
    return meter;
}

static void store_meter(struct account *account, const struct meter *meter)
{
    double words[METER_WORDS];
    memcpy(words, meter, sizeof words);
    for (int i = 0; i < METER_WORDS; i++)
        account->meter[i] = words[i];
}

static bool is_within_limit(const struct account *account, struct rate rate, int64_t since_ns, int64_t now_ns)
{
    int64_t most_ns = time_clamp(account->timed_ns, 0, MAX_DEBT_NS) + time_clamp(account->unseen_ns, 0, MAX_DEBT_NS);
    int64_t passed_ns = now_ns - time_clamp(since_ns, 0, now_ns);
    return rate.savings_percent == 0 && account->waived_ns == 0 && most_ns * 100 / rate.percent < passed_ns &&
           account_debt_ns(account, now_ns) < FREE_DEBT_NS;
}

/* The next reading begins a second earlier, so that its first sample, which begins at an unknown time, matters little. */
static void skip_reading(struct account *account, int64_t now_ns)
{
    struct meter meter = account_meter(account);
    meter.sampled_until_ns = (double)(now_ns - SECOND_NS);
    meter.unsampled_ns = (double)count_ticks(account, (struct interval){now_ns - SECOND_NS, now_ns});
    meter.foreign_ns = (double)-time_clamp(atomic_exchange(&account->unseen_ns, 0), 0, SECOND_NS);
    store_meter(account, &meter);
    account_drop_savings(account, now_ns);
    account->timed_ns = account->lapsed_ns = 0;
}

bool account_claim_reading(struct account *account, int64_t age_ns, struct rate rate, int64_t now_ns)
{
    /* Another process can have read the clock a moment later. */
    int64_t read_at_ns = account->read_at_ns;
    bool is_recent = read_at_ns > now_ns - age_ns && read_at_ns < now_ns + age_ns;
    if (is_recent || !atomic_compare_exchange_strong(&account->read_at_ns, &read_at_ns, now_ns))
        return false;
    if (!is_within_limit(account, rate, read_at_ns, now_ns))
        return true;
    skip_reading(account, now_ns);
    return false;
}

void account_rebill(struct account *account, struct utilization utilization, int cores_percent, struct rate rate, int64_t now_ns)
{
    struct meter meter = account_meter(account);
    add_work(account, 0, rate, now_ns, now_ns);
    int64_t lapsed_ns = time_clamp(atomic_exchange(&account->lapsed_ns, 0), 0, MAX_DEBT_NS);
    struct timings timings = {
        .added_ns = time_clamp(atomic_exchange(&account->timed_ns, 0), 0, MAX_DEBT_NS),
        .waived_ns = time_clamp(atomic_exchange(&account->waived_ns, 0), 0, MAX_DEBT_NS),
        .unseen_ns = time_clamp(atomic_exchange(&account->unseen_ns, 0), 0, MAX_DEBT_NS),
        .unsampled_ns = count_ticks(account, (struct interval){time_max(utilization.span.to_ns, now_ns - SECOND_NS), now_ns}),
        .has_free_work = account->exempt_until_ns > utilization.span.from_ns,
    };
    int64_t owed_ns = (int64_t)number_clamp(meter_rebill(&meter, &utilization, timings), -MAX_DEBT_NS, MAX_DEBT_NS);
    meter_note_neighbors(&meter, utilization, cores_percent);
    store_meter(account, &meter);
    /* Had this work been charged when it ran, the time without a debt would have paid for it. */
    if (owed_ns > 0)
        owed_ns = time_max(owed_ns - lapsed_ns * rate.percent / 100, 0);
    add_work(account, owed_ns, rate, now_ns, now_ns);
}
