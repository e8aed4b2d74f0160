#include "pacing/lanes.h"

#include <stdlib.h>
#include <string.h>

/* A run ends when it is predicted to be this long, or has been open for as long. Its events then cost about 0.5 %. */
#define RUN_NS MILLISECOND_NS

/* A lane queues this many launches of unknown time. They keep the GPU busy while the next one waits. */
enum { MAX_UNKNOWN = 8 };

/* One wait for a peer must not change a prediction much, or ranks would cut their steps at different places. */
enum { MAX_GROWTH = 2 };

struct lane *lanes_find(struct lanes *lanes, CUstream stream, unsigned synchronizations)
{
    struct lane *found = nullptr;
    pthread_t thread = pthread_self();
    for (struct lane *lane = lanes->all; lane < lanes->all + lanes->count; lane++) {
        if (!pthread_equal(lane->thread, thread))
            continue;
        if (lane->synchronizations != synchronizations) {
            sequence_restart(&lane->sequence);
            lane->begins_step = lane->stream == stream;
        }
        lane->synchronizations = synchronizations;
        found = lane->stream == stream ? lane : found;
    }
    return found;
}

/* Nothing closes the run of a thread that has exited, or of a stream that is destroyed. */
static bool is_abandoned(const struct lane *lane, int64_t now_ns)
{
    return lane->oldest == lane->open && now_ns - lane->launched_ns > SECOND_NS;
}

struct lane *lanes_take(struct lanes *lanes, CUstream stream, unsigned synchronizations, int64_t now_ns)
{
    struct lane *found = lanes_find(lanes, stream, synchronizations);
    if (found != nullptr)
        return found;
    for (struct lane *lane = lanes->all; lane < lanes->all + lanes->count && found == nullptr; lane++)
        if (is_abandoned(lane, now_ns) || (lane->oldest == nullptr && lanes->count == LANES))
            found = lane;
    if (found == nullptr && lanes->count == LANES)
        return nullptr;
    if (found == nullptr)
        found = &lanes->all[lanes->count++];
    if (found->oldest != nullptr)
        lanes_pop(lanes, found, nullptr);
    *found = (struct lane){.stream = stream, .thread = pthread_self(), .synchronizations = synchronizations};
    return found;
}

/* Grids of about the same size have one shape. Shapes that collide only share a prediction. */
static unsigned shape_of(const struct launch *launch)
{
    uint64_t key = (uintptr_t)launch->code * 64 + (uint64_t)__builtin_clzll(launch->threads | 1);
    return (unsigned)(key * UINT64_C(0x9E3779B97F4A7C15) >> 50) % SHAPES;
}

/* Returns 0 for a launch that needs a run of its own, because its time is unknown or free. */
static int64_t predict_ns(const struct lanes *lanes, const struct launch *launch)
{
    return launch->is_collective ? 0 : lanes->shape_us[shape_of(launch)] * INT64_C(1000);
}

/* Nothing tells which launch is a burst's last, and an event after the gap comes too late. Most bursts are as long as the last.
 */
static bool is_complete(const struct lane *lane, int64_t predicted_ns, unsigned burst_length)
{
    return predicted_ns >= RUN_NS || burst_length == lane->last_burst_length;
}

enum fit lanes_fit(const struct lanes *lanes, const struct lane *lane, const struct launch *launch, int64_t now_ns)
{
    int64_t predicted_ns = predict_ns(lanes, launch);
    if (lane->open == nullptr || now_ns - lane->launched_ns >= GAP_NS || predicted_ns == 0 || predicted_ns >= RUN_NS)
        return NEEDS_NEW_RUN;
    bool is_old = now_ns - lane->open->opened_ns >= RUN_NS;
    return is_old || is_complete(lane, lane->open->predicted_ns + predicted_ns, lane->burst_length + 1) ? FITS_LAST : FITS;
}

struct run *lanes_next_run(struct lanes *lanes)
{
    if (lanes->unused == nullptr)
        lanes->unused = calloc(1, sizeof *lanes->unused);
    return lanes->unused;
}

static struct run *push_run(struct lanes *lanes, struct lane *lane, int64_t now_ns)
{
    struct run *run = lanes->unused;
    lanes->unused = run->next;
    *run = (struct run){.start = run->start, .end = run->end, .opened_ns = now_ns};
    *(lane->oldest == nullptr ? &lane->oldest : &lane->newest->next) = run;
    return lane->newest = run;
}

struct run *lanes_add(struct lanes *lanes, struct lane *lane, const struct launch *launch, int percent, int64_t now_ns)
{
    bool is_last = lanes_fit(lanes, lane, launch, now_ns) == FITS_LAST;
    if (lane->open == nullptr)
        lane->open = push_run(lanes, lane, now_ns);
    struct run *run = lane->open;
    int64_t predicted_ns = predict_ns(lanes, launch);
    sequence_add(&lane->sequence, predicted_ns);
    is_last |= predicted_ns == 0;
    if (predicted_ns == 0 && !launch->is_collective)
        predicted_ns = sequence_queue_ns(&lane->sequence, percent) / MAX_UNKNOWN;
    run->is_collective = launch->is_collective;
    run->launches++;
    run->shape = shape_of(launch);
    run->predicted_ns += predicted_ns;
    lane->queued_ns += predicted_ns;
    lane->launched_ns = run->used_ns = now_ns;
    lane->burst_length++;
    lane->begins_step &= launch->is_collective; /* which cannot pause */
    if (!is_last && !is_complete(lane, run->predicted_ns, lane->burst_length))
        return nullptr;
    lane->open = nullptr;
    return run;
}

struct run *lane_cut(struct lane *lane, int64_t now_ns)
{
    struct run *run = lane->open;
    bool has_waited = now_ns - lane->launched_ns >= GAP_NS;
    if (run != nullptr)
        run->is_late = has_waited;
    if (has_waited && lane->burst_length > 0) {
        lane->last_burst_length = lane->burst_length;
        lane->burst_length = 0;
    }
    lane->open = nullptr;
    return run;
}

int64_t lanes_last_open_ns(const struct lanes *lanes)
{
    int64_t last_ns = 0;
    for (const struct lane *lane = lanes->all; lane < lanes->all + lanes->count; lane++)
        if (lane->open != nullptr)
            last_ns = time_max(last_ns, lane->launched_ns);
    return last_ns;
}

static void learn(uint32_t *shape_us, const struct run *run, int64_t busy_ns)
{
    int64_t most_us = *shape_us == 0 ? INT32_MAX : time_min(*shape_us * (int64_t)MAX_GROWTH, INT32_MAX);
    if (!run->is_late)
        *shape_us = (uint32_t)time_clamp(busy_ns / 1000 / run->launches, 1, most_us);
    else if (busy_ns == 0)
        *shape_us = 0; /* it may have become long, which the next launch then shows */
}

void lanes_pop(struct lanes *lanes, struct lane *lane, const struct interval *busy)
{
    struct run *run = lane->oldest;
    if (busy != nullptr && !run->is_collective)
        learn(&lanes->shape_us[run->shape], run, busy->to_ns - busy->from_ns);
    lane->queued_ns -= run->predicted_ns;
    lane->oldest = run->next;
    run->next = lanes->unused;
    lanes->unused = run;
}

void lanes_clear(struct lanes *lanes)
{
    for (struct lane *lane = lanes->all; lane < lanes->all + lanes->count; lane++)
        while (lane->oldest != nullptr)
            lanes_pop(lanes, lane, nullptr);
    struct run *unused = lanes->unused;
    memset(lanes, 0, sizeof *lanes);
    lanes->unused = unused;
}
