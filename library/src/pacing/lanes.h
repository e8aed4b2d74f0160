/* The timed launches that have not been settled. This file makes no call.
 *
 * A lane has those of one thread in one stream. They end in order, so an unfinished launch holds up only its own lane.
 */
#pragma once

#include "pacing/prices.h"
#include "pacing/timer.h"

#include <pthread.h>

enum { LANES = 32, LANE_LENGTH = 64 };

struct timed_launch {
    struct timer timer;
    struct bill bill;
};

struct lane {
    CUstream stream; /* only compared, so the program may destroy it */
    pthread_t thread;
    int64_t used_at_ns;
    unsigned number; /* in the container's account; 0 until it has one */
    unsigned oldest;
    unsigned count;
    unsigned unpriced_count;
    struct timed_launch launches[LANE_LENGTH];
};

/* Returns the calling thread's lane for a stream, or nullptr if all lanes are busy with others. */
struct lane *lanes_take(struct lane lanes[LANES], CUstream stream, int64_t now_ns);

/* Whether the calling thread has a lane for a stream, and has last used it before that time. */
bool lanes_is_unused_since(struct lane lanes[LANES], CUstream stream, int64_t time_ns);

/* Whether several lanes were used since that time, and one has unsettled launches. A new launch may then overlap with them. */
bool lanes_may_overlap(const struct lane lanes[LANES], int64_t since_ns);

/* Returns a timer that the caller must start, or nullptr if the lane is full. */
struct timer *lane_push(struct lane *lane, struct bill bill);

/* Returns nullptr if the lane is empty. */
const struct timed_launch *lane_oldest(const struct lane *lane);
void lane_pop(struct lane *lane);
