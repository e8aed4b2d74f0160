/* The values that pass between the parts of the compute limit. docs/dev/pacing.md has the design. */
#pragma once

#include <stdint.h>

enum { NO_LIMIT_PERCENT = 100 };

/* A GPU with this utilization counts as full. */
enum { FULL_PERCENT = 97 };

/* What work costs. */
struct rate {
    int percent;         /* the limit */
    int savings_percent; /* what unused time is worth: `cores` with the policy `balance`, and otherwise 0 */
};

/* What two events around one launch say. */
struct measurement {
    int64_t elapsed_ns;
    int64_t doubtful_ns; /* the part in which the GPU may have waited for the host, or recorded the events */
};

/* Sums over launches, in the events' time. A timed launch counts for all the launches that it stands for. */
struct totals {
    int64_t charged_ns;
    int64_t timed_ns;    /* the part of the charges that a measurement has confirmed */
    int64_t doubtful_ns; /* of that part */
    int64_t waiting_ns;  /* what was not charged, because a kernel may have waited for a peer */
};

/* What NVML says about a GPU's recent time. */
struct utilization {
    bool is_known;
    int busy_percent; /* of the whole GPU. It is exact, unlike its division among processes */
    int own_percent;
    int neighbors_percent;
    int neighbors; /* the processes of other containers that have computed */
};

static inline int64_t time_min(int64_t a_ns, int64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

static inline int64_t time_max(int64_t a_ns, int64_t b_ns)
{
    return a_ns > b_ns ? a_ns : b_ns;
}

static inline int64_t time_clamp(int64_t time_ns, int64_t lowest_ns, int64_t highest_ns)
{
    return time_min(time_max(time_ns, lowest_ns), highest_ns);
}
