#include "memory/context_size.h"

#include "share/ledger.h"
#include "system/clock.h"
#include "usage/admission.h"
#include "usage/books.h"
#include "usage/identity.h"

/* A process that is stopped or killed in the container's first context delays the others by this long. */
#define MAX_WAIT_NS (5 * SECOND_NS)
#define POLL_NS (5 * MILLISECOND_NS)

/* Values of first_deadline_ns. In between, it is the time until which the others wait. */
enum { NOT_BEGUN = 0, ENDED = 1 };

/* A reservation within the tolerance cannot deny a context that fits, even if that is smaller than the measured ones. */
uint64_t context_size(const struct share *share)
{
    return size_min(ledger()->contexts[share->limits.slot].least_bytes, TOLERATED_BYTES);
}

void context_size_await(const struct share *share)
{
    _Atomic int64_t *shared = &ledger()->contexts[share->limits.slot].first_deadline_ns;
    int64_t deadline_ns = NOT_BEGUN;
    if (atomic_compare_exchange_strong(shared, &deadline_ns, clock_now_ns() + MAX_WAIT_NS))
        return;
    bool is_valid = deadline_ns <= clock_now_ns() + MAX_WAIT_NS;
    while (is_valid && *shared == deadline_ns && clock_now_ns() < deadline_ns)
        clock_sleep_ns(POLL_NS);
}

void context_size_end(const struct share *share)
{
    ledger()->contexts[share->limits.slot].first_deadline_ns = ENDED;
}

/* After the container's first context, another thread may have retained the same primary one, and booked it. */
void context_size_measure(const struct share *share, CUcontext context)
{
    struct entry booked = {0};
    books_find(BOOK_CONTEXTS, (uintptr_t)context, &booked);
    identity_ensure(share);
    _Atomic uint64_t *least_bytes = &ledger()->contexts[share->limits.slot].least_bytes;
    uint64_t bytes = size_sum(usage_unbooked_bytes(&share->limits), booked.bytes);
    if (bytes > 0 && (*least_bytes == 0 || bytes < *least_bytes))
        *least_bytes = bytes;
}
