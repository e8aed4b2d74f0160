/* Keeps the library from adding a cancellation point to the program's call.
 *
 * A thread that is cancelled inside the library would leave a lock or a reservation behind. So every function defers cancellation
 * that does I/O, waits, asks NVML, or calls the driver under a lock. The program's own call of the driver stays outside.
 */
#pragma once

#include <pthread.h>

/* Lasts until the end of the block. The thread is then cancelled at the program's next cancellation point. */
#define DEFER_CANCELLATION() [[gnu::cleanup(cancellation_restore), maybe_unused]] int cancellation_ = cancellation_disable()

static inline int cancellation_disable(void)
{
    int state = PTHREAD_CANCEL_ENABLE; /* An old glibc does not set it until libpthread is loaded. */
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    return state;
}

static inline void cancellation_restore(const int *state)
{
    int disabled = 0;
    pthread_setcancelstate(*state, &disabled);
}
