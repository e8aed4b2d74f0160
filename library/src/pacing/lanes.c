#include "pacing/lanes.h"

static bool is_of(const struct lane *lane, CUstream stream, pthread_t thread)
{
    return lane->stream == stream && pthread_equal(lane->thread, thread);
}

static struct lane *find(struct lane lanes[LANES], CUstream stream, pthread_t thread)
{
    struct lane *longest_unused = nullptr;
    for (struct lane *lane = lanes; lane < lanes + LANES; lane++) {
        if (is_of(lane, stream, thread))
            return lane;
        if (lane->count == 0 && (longest_unused == nullptr || lane->used_at_ns < longest_unused->used_at_ns))
            longest_unused = lane;
    }
    return longest_unused;
}

struct lane *lanes_take(struct lane lanes[LANES], CUstream stream, int64_t now_ns)
{
    struct lane *lane = find(lanes, stream, pthread_self());
    if (lane == nullptr)
        return nullptr;
    lane->stream = stream;
    lane->thread = pthread_self();
    lane->used_at_ns = now_ns;
    return lane;
}

bool lanes_is_unused_since(struct lane lanes[LANES], CUstream stream, int64_t time_ns)
{
    const struct lane *lane = find(lanes, stream, pthread_self());
    return lane != nullptr && is_of(lane, stream, pthread_self()) && lane->used_at_ns < time_ns;
}

bool lanes_may_overlap(const struct lane lanes[LANES], int64_t since_ns)
{
    int used = 0;
    bool has_work = false;
    for (const struct lane *lane = lanes; lane < lanes + LANES; lane++) {
        if (lane->used_at_ns != 0 && lane->used_at_ns > since_ns) {
            used++;
            has_work |= lane->count > 0;
        }
    }
    return used > 1 && has_work;
}

struct timer *lane_push(struct lane *lane, struct bill bill)
{
    if (lane->count == LANE_LENGTH)
        return nullptr;
    struct timed_launch *launch = &lane->launches[(lane->oldest + lane->count) % LANE_LENGTH];
    launch->bill = bill;
    launch->timer.state = TIMER_RUNNING;
    lane->count++;
    lane->unpriced_count += bill.lacks_price;
    return &launch->timer;
}

const struct timed_launch *lane_oldest(const struct lane *lane)
{
    return lane->count == 0 ? nullptr : &lane->launches[lane->oldest];
}

void lane_pop(struct lane *lane)
{
    lane->unpriced_count -= lane->launches[lane->oldest].bill.lacks_price;
    lane->oldest = (lane->oldest + 1) % LANE_LENGTH;
    lane->count--;
}
