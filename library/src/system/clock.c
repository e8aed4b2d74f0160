#include "system/clock.h"

#include "system/cancellation.h"

#include <time.h>
#include <unistd.h>

int64_t clock_now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND_NS + now.tv_nsec;
}

uint32_t clock_random(uint32_t limit)
{
    /* The high half of this product depends on every bit of the time, so a coarse clock does no harm. */
    uint64_t mixed = ((uint64_t)clock_now_ns() + (uint64_t)getpid()) * UINT64_C(0x9E3779B97F4A7C15);
    return (uint32_t)(mixed >> 32) % limit;
}

void clock_sleep_ns(int64_t duration_ns)
{
    DEFER_CANCELLATION();
    struct timespec duration = {.tv_sec = duration_ns / SECOND_NS, .tv_nsec = duration_ns % SECOND_NS};
    clock_nanosleep(CLOCK_MONOTONIC, 0, &duration, nullptr);
}
