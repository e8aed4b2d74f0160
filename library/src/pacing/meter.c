#include "pacing/meter.h"

/* The sums lose a part with each reading, so that they cover about this time. */
#define MEMORY_NS (32.0 * SECOND_NS)

/* The standard errors that are deducted from NVML's figure, so that its noise takes no work from the program. */
#define ERRORS 1.5

/* NVML's samples are whole percentages. */
#define ROUNDING 0.01

/* With this part of a span idle, the container sees enough of its neighbors. */
#define AMPLE_IDLE 0.5

/* Each sample goes to only one process, so a reading often misses a neighbor. */
#define REMEMBERED_NS (5.0 * SECOND_NS)

/* NVML can be this far ahead of the events, which show a run only when it has ended. */
#define AHEAD_NS (0.5 * SECOND_NS)

/* `balance` leaves a tenth of the GPU idle. On a full GPU it could not see that a neighbor wants more. */
enum { TARGET_PERCENT = 90, FULL_PERCENT = 97 };

/* Newton's method, from above. The library must not make every program load libm. */
static double square_root(double value)
{
    double root = value + 1;
    while (root > 1 && root * root > value * 1.01)
        root = (root + value / root) / 2;
    return root;
}

static double neighbors_of(const struct meter *meter, struct utilization utilization)
{
    bool is_remembered = (double)utilization.span.to_ns - meter->counted_at_ns <= REMEMBERED_NS;
    return is_remembered && meter->neighbors > utilization.neighbors ? meter->neighbors : utilization.neighbors;
}

/* In a PID namespace, NVML can give a process the samples of all others. Returns true if it does. Its figure is then useless. */
static bool remove_foreign(struct meter *meter, struct utilization *reading, double timed_ns, struct timings timings)
{
    double span_ns = (double)(reading->span.to_ns - reading->span.from_ns);
    double before_ns = meter->foreign_ns;
    double excess_ns = reading->own * span_ns - timed_ns - (double)(timings.waived_ns + timings.unseen_ns);
    /* Some of the unseen time may be after the latest sample. */
    double after_ns = number_clamp(before_ns + (timings.has_free_work ? 0 : excess_ns), (double)-timings.unseen_ns,
                                   reading->neighbors > 0 ? 0 : 0x1p62);
    meter->foreign_ns = after_ns < 0 ? after_ns : number_clamp(after_ns - LEAST_HIDDEN * span_ns, 0, 2 * AHEAD_NS);
    if (after_ns > AHEAD_NS) {
        reading->own = 0;
        reading->neighbors = HIDDEN_NEIGHBORS;
        meter->unbilled_ns = meter->missed_ns = 0;
    } else if (meter->neighbors == 0) {
        double added_ns = number_clamp(after_ns, 0, AHEAD_NS) - number_clamp(before_ns, 0, AHEAD_NS);
        reading->own -= added_ns / span_ns;
    }
    return after_ns > AHEAD_NS;
}

/* While the container had no work, the GPU was busy exactly when a neighbor had some. This needs no sample's process, so it is
 * free of their noise. A span says less the less idle time the container had. `timed` is the events' part of the span. */
static double contention_of(const struct meter *meter, double timed, struct utilization utilization)
{
    /* An NVML that never shows the container must not lift its limit. */
    if (utilization.own == 0 && meter->foreign_ns <= 0 && utilization.busy - timed < LEAST_HIDDEN)
        return 0;
    double before = meter->neighbors == 0 ? 1 : number_clamp(meter->contention, 0, 1);
    double seen = utilization.neighbors == 0 ? 0 : number_clamp((utilization.busy - timed) / (1 - timed), 0, 1);
    return before + (seen - before) * number_clamp((1 - timed) / AMPLE_IDLE, 0, 1);
}

/* Returns the least part of the events' time that was the container's own. Busy processes get equal time slices. */
static double scale_of(const struct meter *meter, double timed, struct utilization utilization)
{
    double scale = 1 / (1 + neighbors_of(meter, utilization) * meter->contention);
    return timed * scale > utilization.busy + ROUNDING ? (utilization.busy + ROUNDING) / timed : scale;
}

/* Returns what two readings have shown beyond the events' time and NVML's noise. One may show a run that goes on. */
static double find_missed_ns(struct meter *meter, struct utilization utilization, double billed_ns, double waived_ns)
{
    double span_ns = (double)(utilization.span.to_ns - utilization.span.from_ns);
    /* The noise is that of a draw between the container and its neighbors for each sample. A single sample does not show it. */
    double own = utilization.own;
    if (own == 0 || own >= utilization.busy)
        own = meter->neighbors > 0 ? number_clamp(billed_ns / span_ns, 0, utilization.busy) : utilization.busy;
    double variance_ns2 = own * (utilization.busy - own) * span_ns * span_ns / utilization.samples;
    double decay = 1 - span_ns / MEMORY_NS;
    meter->variance_ns2 = number_clamp(meter->variance_ns2 * decay * decay + variance_ns2, 0, 0x1p62);
    meter->unbilled_ns = meter->unbilled_ns * decay + utilization.own * span_ns - billed_ns - waived_ns;
    double excess_ns = number_clamp(meter->unbilled_ns - ERRORS * square_root(meter->variance_ns2), 0, 0x1p62);
    double missed_ns = number_clamp(meter->missed_ns, 0, excess_ns);
    meter->unbilled_ns -= missed_ns;
    meter->missed_ns = excess_ns - missed_ns;
    if (excess_ns > span_ns * LEAST_HIDDEN && utilization.neighbors == 0)
        meter->missed_at_ns = (double)utilization.span.to_ns;
    return missed_ns;
}

/* The same for what the events have shown beyond NVML. Neighbors that pause when the container does show no contention. */
static double find_surplus_ns(struct meter *meter, struct utilization utilization)
{
    if (utilization.own == 0 || utilization.neighbors == 0)
        return 0;
    double surplus_ns = number_clamp(-meter->unbilled_ns - ERRORS * square_root(meter->variance_ns2), 0, 0x1p62);
    meter->unbilled_ns += surplus_ns;
    return surplus_ns;
}

double meter_rebill(struct meter *meter, struct utilization *reading, struct timings timings)
{
    double span_ns = (double)(reading->span.to_ns - reading->span.from_ns);
    double charged_ns = meter->unsampled_ns + (double)timings.added_ns;
    double scale_before = meter_scale(*meter);
    bool is_comparable = (double)reading->span.from_ns <= meter->sampled_until_ns + MILLISECOND_NS;
    meter->is_known = reading->is_known;
    meter->sampled_until_ns = (double)reading->span.to_ns;
    meter->unsampled_ns = span_ns > 0 ? (double)timings.unsampled_ns : charged_ns;
    if (!reading->is_known)
        meter->discount = meter->unsampled_ns = 0;
    if (!reading->is_known || span_ns <= 0) {
        meter->foreign_ns -= (double)timings.unseen_ns;
        return 0;
    }

    double timed_ns = number_clamp(charged_ns - meter->unsampled_ns, 0, span_ns);
    double timed = is_comparable ? timed_ns / span_ns : 0;
    bool is_foreign = is_comparable && remove_foreign(meter, reading, timed_ns, timings);
    meter->contention = contention_of(meter, timed, *reading);
    /* A new process exempts the reading. NVML may then lack the process before it, which disproves none of its work. */
    double scale = scale_of(meter, timings.has_free_work && reading->busy == 0 ? 0 : timed, *reading);
    meter->discount = 1 - scale;
    if (!is_comparable)
        return 0;
    double owed_ns = (scale - scale_before) * (timed_ns + meter->unsampled_ns);
    if (timings.has_free_work || is_foreign)
        return owed_ns;
    owed_ns += find_missed_ns(meter, *reading, timed_ns * scale, (double)timings.waived_ns);
    /* Free work may overlap with other work, so it explains any surplus. */
    double surplus_ns = number_clamp(find_surplus_ns(meter, *reading), 0, timings.waived_ns > 0 ? 0 : timed_ns * scale);
    return owed_ns - surplus_ns;
}

void meter_note_neighbors(struct meter *meter, struct utilization utilization, int cores_percent)
{
    if (utilization.samples == 0)
        return;
    double most_percent = number_clamp(TARGET_PERCENT - cores_percent, 0, TARGET_PERCENT);
    double spare_percent = meter->neighbors == 0 ? most_percent : meter->spare_percent;
    bool is_contended = utilization.busy * 100 >= FULL_PERCENT && utilization.neighbors > 0;
    /* What the container has done beyond its limit is debt already, and must not lower that limit too. */
    double own_percent = number_clamp(utilization.own * 100, 0, cores_percent + spare_percent);
    double busy_percent = (utilization.busy - utilization.own) * 100 + own_percent;
    double seconds = number_clamp((double)(utilization.span.to_ns - utilization.span.from_ns) / SECOND_NS, 0, 1);
    spare_percent += (is_contended ? -spare_percent : TARGET_PERCENT - busy_percent) * seconds / 2;
    meter->spare_percent = number_clamp(spare_percent, 0, most_percent);
    if (neighbors_of(meter, utilization) == utilization.neighbors) {
        meter->neighbors = utilization.neighbors;
        meter->counted_at_ns = (double)utilization.span.to_ns;
    }
}

int meter_limit_percent(struct meter meter, int cores_percent, int ceiling_percent)
{
    if (meter.is_known == 0)
        return cores_percent;
    if (meter.neighbors == 0)
        return ceiling_percent;
    return (int)number_clamp(cores_percent + meter.spare_percent, cores_percent, ceiling_percent);
}
