#include "usage/releases.h"

#include "driver/driver.h"
#include "driver/streams.h"
#include "share/ledger.h"
#include "system/cancellation.h"
#include "system/clock.h"
#include "usage/books.h"
#include "usage/scope.h"

#include <pthread.h>

/* Longer than the queued work of a training step. Work that waits for the host delays a denial by this long. */
#define MAX_WAIT_NS (10 * SECOND_NS)
#define POLL_NS (MILLISECOND_NS / 4)

enum { MARKS = 128 };

/* An event behind the last release of one stream. Destroying an event can block behind a collective that waits for a peer, so a
 * mark whose release has ended keeps its event for the next. */
struct mark {
    CUcontext context; /* nullptr if the mark is free */
    CUevent event;
    CUstream stream;
    pthread_t thread; /* which tells the per-thread streams apart */
    uint64_t number;  /* 0 once the release has ended */
    CUdevice device;
    bool is_awaited; /* It stays where it is, so that a busy stream cannot prolong a wait. */
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct mark marks[MARKS];
static uint64_t last_number;

/* Returns false in a forked child, which has its parent's marks, and perhaps a locked mutex. */
static bool lock_marks(void)
{
    return ledger_own_row() != nullptr && pthread_mutex_lock(&mutex) == 0;
}

static void unlock_marks(void)
{
    pthread_mutex_unlock(&mutex);
}

static bool is_in_same_stream(const struct mark *mark, const struct mark *other)
{
    return mark->context == other->context && mark->stream == other->stream &&
           (mark->stream != CU_STREAM_PER_THREAD || pthread_equal(mark->thread, other->thread));
}

/* The event is recorded without the lock, because that waits while the stream's queue is full. */
static CUevent take_event(const struct mark *new)
{
    if (!lock_marks())
        return nullptr;
    struct mark *found = nullptr;
    for (struct mark *mark = marks; mark < marks + MARKS; mark++) {
        if (mark->context == new->context && mark->number == 0) {
            found = mark;
        } else if (is_in_same_stream(mark, new) && !mark->is_awaited) {
            found = mark;
            break;
        }
    }
    CUevent event = found == nullptr ? nullptr : found->event;
    if (found != nullptr)
        *found = (struct mark){0};
    unlock_marks();
    return event;
}

/* A primary context can end without a hook, together with a green context. */
static bool is_alive(const struct mark *mark)
{
    struct entry entry;
    return books_find(BOOK_CONTEXTS, (uintptr_t)mark->context, &entry) && (!entry.is_primary || driver_has_primary(mark->device));
}

/* It replaces a free mark, or else the oldest. */
static void add(struct mark new)
{
    if (!lock_marks())
        return;
    struct mark *oldest = marks;
    for (struct mark *mark = marks; mark < marks + MARKS && oldest->context != nullptr; mark++)
        if (mark->context == nullptr || mark->number < oldest->number)
            oldest = mark;
    struct mark replaced = *oldest;
    new.number = ++last_number;
    *oldest = new;
    unlock_marks();
    if (replaced.context != nullptr && is_alive(&replaced))
        cuda()->cuEventDestroy_v2(replaced.event);
}

static void record(CUcontext context, CUstream stream)
{
    struct mark new = {.context = context, .stream = stream, .thread = pthread_self()};
    if (cuda()->cuCtxGetDevice(&new.device) != CUDA_SUCCESS)
        return;
    new.event = take_event(&new);
    if (new.event == nullptr && cuda()->cuEventCreate(&new.event, CU_EVENT_DISABLE_TIMING) != CUDA_SUCCESS)
        return;
    if (cuda()->cuEventRecord(new.event, stream) == CUDA_SUCCESS)
        add(new);
    else
        cuda()->cuEventDestroy_v2(new.event);
}

void releases_note(CUstream stream)
{
    DEFER_CANCELLATION();
    if (stream_is_capturing(stream))
        return;
    struct scope scope = scope_enter(stream);
    if (scope.is_booked && scope.context != nullptr)
        record(scope.context, stream);
    scope_leave(scope);
}

static bool is_one_of(const struct releases *releases, const struct mark *mark)
{
    return mark->number != 0 && mark->device == releases->device && mark->number <= releases->last_number;
}

struct releases releases_so_far(CUdevice device)
{
    struct releases releases = {.device = device, .deadline_ns = clock_now_ns() + MAX_WAIT_NS};
    if (!lock_marks())
        return releases;
    releases.last_number = last_number;
    for (struct mark *mark = marks; mark < marks + MARKS; mark++)
        if (is_one_of(&releases, mark))
            mark->is_awaited = true;
    unlock_marks();
    return releases;
}

/* cuda.h lets a pool keep freed memory until a synchronization has observed the free. A query does not suffice for that. */
static bool has_ended(const struct mark *mark)
{
    if (!is_alive(mark))
        return true;
    CUresult result = cuda()->cuEventQuery(mark->event);
    if (result == CUDA_SUCCESS)
        cuda()->cuEventSynchronize(mark->event);
    return result != CUDA_ERROR_NOT_READY;
}

bool releases_collect(const struct releases *releases)
{
    DEFER_CANCELLATION();
    if (!lock_marks())
        return false;
    bool has_collected = false;
    for (struct mark *mark = marks; mark < marks + MARKS; mark++) {
        if (is_one_of(releases, mark) && has_ended(mark)) {
            mark->number = 0;
            has_collected = true;
        }
    }
    unlock_marks();
    return has_collected;
}

unsigned releases_count(const struct releases *releases)
{
    if (!lock_marks())
        return 0;
    unsigned count = 0;
    for (const struct mark *mark = marks; mark < marks + MARKS; mark++)
        count += is_one_of(releases, mark);
    unlock_marks();
    return count;
}

bool releases_wait(const struct releases *releases, unsigned count)
{
    DEFER_CANCELLATION();
    while (clock_now_ns() < releases->deadline_ns) {
        CUstreamCaptureMode mode = capture_relax();
        releases_collect(releases);
        capture_restore(mode);
        if (releases_count(releases) < count)
            return true;
        clock_sleep_ns(POLL_NS);
    }
    return false;
}

void releases_forget_context(CUcontext context)
{
    if (!lock_marks())
        return;
    for (struct mark *mark = marks; mark < marks + MARKS; mark++)
        if (mark->context == context)
            *mark = (struct mark){0};
    unlock_marks();
}
