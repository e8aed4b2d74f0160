#include "pacing/threads.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

enum phase { IDLE, BUSY, STARTED, TIMED, AWAITS_END, MARKED, PHASES };

/* Some programs wait right after their first event, or right before their second. */
/* clang-format off */
static const enum phase NEXT[PHASES][ACTIONS] = {
    /*              LAUNCHES RECORDS_EVENT WAITS */
    [IDLE] =       {BUSY,    STARTED,      IDLE},
    [BUSY] =       {BUSY,    MARKED,       IDLE},       /* it has launched */
    [STARTED] =    {TIMED,   STARTED,      STARTED},    /* it has begun with an event */
    [TIMED] =      {TIMED,   MARKED,       AWAITS_END}, /* and then launched */
    [AWAITS_END] = {BUSY,    MARKED,       AWAITS_END}, /* and then waited */
    [MARKED] =     {MARKED,  MARKED,       IDLE},       /* it has recorded an event after a launch */
};
/* clang-format on */

/* The library can have no thread-local variable. Threads that collide only pause at other places. */
enum { THREAD_BITS = 8 };

static struct thread {
    atomic_uint synchronizations;
    _Atomic enum phase phase;
} threads[1 << THREAD_BITS];

static struct thread *own(void)
{
    return &threads[(uintptr_t)pthread_self() * UINT64_C(0x9E3779B97F4A7C15) >> (64 - THREAD_BITS)];
}

bool thread_note(enum action action)
{
    struct thread *thread = own();
    enum phase before = thread->phase;
    atomic_store_explicit(&thread->phase, NEXT[before][action], memory_order_relaxed);
    if (action == WAITS)
        thread->synchronizations++;
    return before == IDLE && action == RECORDS_EVENT;
}

unsigned thread_synchronizations(void)
{
    return own()->synchronizations;
}

bool thread_may_be_timing(void)
{
    enum phase phase = own()->phase;
    return phase == STARTED || phase == TIMED || phase == MARKED;
}
