/* The way of a launch through the compute limit. Most launches only join the open run of their lane. */
#include "pacing/pacing.h"

#include "driver/streams.h"
#include "memory/kernels.h"
#include "pacing/pacer.h"
#include "pacing/threads.h"
#include "share/membership.h"
#include "system/cancellation.h"

/* A resize or a refund takes effect after this time. */
#define LONGEST_SLEEP_NS (100 * MILLISECOND_NS)
#define SHORTEST_SLEEP_NS (MILLISECOND_NS / 20)

/* A stream can depend on something that the program does only after this launch. Then no launch waits for room for a while. */
#define PATIENCE_NS (2 * SECOND_NS)
#define IMPATIENCE_NS (60 * SECOND_NS)

static struct lane *find_lane(struct pacer *pacer, CUstream stream)
{
    return lanes_find(&pacer->lanes, stream, thread_synchronizations());
}

/* Only the first launch of a run can pause. */
static enum fit fit_of(const struct pacer *pacer, const struct lane *lane, const struct launch *launch, int64_t now_ns)
{
    if (lane == nullptr || launch == nullptr || sequence_is_cut(&lane->sequence, pacer->rate.percent))
        return NEEDS_NEW_RUN;
    bool may_pause = lane->begins_step && pacer->debt_ns > FREE_DEBT_NS / 2 && now_ns - pacer->steps.began_ns >= GAP_NS;
    return may_pause ? NEEDS_NEW_RUN : lanes_fit(&pacer->lanes, lane, launch, now_ns);
}

static struct run *add(struct pacer *pacer, struct lane *lane, const struct launch *launch, int64_t now_ns)
{
    thread_note(LAUNCHES);
    pacer->unseen_until_ns = now_ns;
    pacer->steps.launches++;
    pacer->steps.lanes += lane->launched_ns < pacer->steps.began_ns;
    return lanes_add(&pacer->lanes, lane, launch, pacer->rate.percent, now_ns);
}

static bool join_open_run(CUcontext context, const struct launch *launch)
{
    struct pacer *pacer = pacer_lock_unchecked(context);
    if (pacer == nullptr)
        return false;
    int64_t now_ns = clock_now_ns();
    struct lane *lane = find_lane(pacer, launch->stream);
    bool fits = fit_of(pacer, lane, launch, now_ns) == FITS;
    if (fits)
        add(pacer, lane, launch, now_ns);
    bool is_free = pacer->rate.percent == NO_LIMIT_PERCENT && now_ns - pacer->now_ns < GAP_NS;
    pacer_unlock(pacer);
    return fits || is_free;
}

/* Closes the calling thread's open run in a stream, unless `launch` is the last that fits it. Returns true in that case. */
static bool close_run(CUcontext context, CUstream stream, struct launch *launch)
{
    struct pacer *pacer = pacer_lock(context);
    if (pacer == nullptr)
        return false;
    int64_t now_ns = clock_now_ns();
    struct lane *lane = find_lane(pacer, stream);
    bool fits = fit_of(pacer, lane, launch, now_ns) != NEEDS_NEW_RUN;
    struct run *run = lane == nullptr || fits ? nullptr : lane_cut(lane, now_ns);
    if (fits)
        launch->ends_run = add(pacer, lane, launch, now_ns);
    pacer_unlock(pacer);
    if (run != nullptr)
        run_close(run, stream);
    return fits;
}

static bool is_full(const struct pacer *pacer, const struct lane *lane)
{
    return lane->queued_ns >= sequence_queue_ns(&lane->sequence, pacer->rate.percent);
}

/* Whether the lane's queue is to run empty, so that the program can pause. A graph may have many collectives, so it is a step. */
static bool must_drain(const struct pacer *pacer, const struct lane *lane, const struct launch *launch)
{
    bool is_cut = launch->threads == 0 || sequence_is_cut(&lane->sequence, pacer->rate.percent);
    return is_cut && pacer->debt_ns + lane->queued_ns * 100 / pacer->rate.percent > FREE_DEBT_NS;
}

/* This and the next return false if the context has ended meanwhile, as when the program exits in another thread. A signal can
 * end a sleep early, so both compare the clock with a deadline. */
static bool wait_for_room(struct pacer *pacer, CUstream stream, bool needs_all)
{
    for (int64_t began_ns = pacer->now_ns; pacer->now_ns >= pacer->impatient_until_ns;) {
        const struct lane *lane = find_lane(pacer, stream);
        if (lane == nullptr || lane->oldest == nullptr || pacer->rate.percent == NO_LIMIT_PERCENT ||
            !(needs_all || is_full(pacer, lane)))
            break;
        int64_t waited_ns = pacer->now_ns - began_ns;
        if (waited_ns >= PATIENCE_NS)
            pacer->impatient_until_ns = pacer->now_ns + IMPATIENCE_NS;
        else if (!pacer_sleep(pacer, time_clamp(waited_ns / 16, SHORTEST_SLEEP_NS, LONGEST_SLEEP_NS)))
            return false;
    }
    return true;
}

/* The context's threads share each pause, and a launch takes part in only one, so none starves. Each stream ends the same step,
 * but only the first pauses, so that they still overlap. */
static bool pause_if_due(struct pacer *pacer, bool ends_step)
{
    if ((ends_step && pacer->now_ns - pacer->steps.began_ns >= GAP_NS) || pacer->now_ns < pacer->steps.inherited_until_ns)
        steps_end(&pacer->steps, pacer->debt_ns, pacer->rate.percent, pacer->now_ns);
    int64_t deadline_ns = pacer->steps.began_ns;
    while (pacer->now_ns < deadline_ns && pacer->debt_ns > FREE_DEBT_NS)
        if (!pacer_sleep(pacer, time_min(deadline_ns - pacer->now_ns, LONGEST_SLEEP_NS)))
            return false;
    return true;
}

static bool wait_for_turn(struct pacer *pacer, const struct launch *launch)
{
    const struct lane *lane = find_lane(pacer, launch->stream);
    bool is_behind = steps_are_behind(&pacer->steps, pacer->debt_ns, pacer->rate.percent, pacer->now_ns);
    /* A program may wait for the GPU in a way that passes no hook, and its events may be those of another context. */
    bool is_overdue = pacer->now_ns - pacer->steps.began_ns > SECOND_NS;
    if (thread_may_be_timing() && !is_behind && !is_overdue &&
        (lane == nullptr || sequence_is_short(&lane->sequence, pacer->rate.percent)))
        return wait_for_room(pacer, launch->stream, false);
    if (lane == nullptr)
        return pause_if_due(pacer, true);
    bool drains = must_drain(pacer, lane, launch) || is_behind;
    bool ends_step = lane->begins_step || drains || (is_overdue && lane->oldest == nullptr);
    return wait_for_room(pacer, launch->stream, drains) && pause_if_due(pacer, ends_step);
}

/* Returns the run that the caller must open, or nullptr. */
static struct run *admit(struct pacer *pacer, CUcontext context, struct launch *launch)
{
    if (!pacer_refresh(pacer) || pacer->rate.percent == NO_LIMIT_PERCENT ||
        (!launch->is_collective && !wait_for_turn(pacer, launch)))
        return nullptr;
    int64_t now_ns = clock_now_ns();
    struct lane *lane = lanes_take(&pacer->lanes, launch->stream, thread_synchronizations(), now_ns);
    struct run *run = lanes_next_run(&pacer->lanes);
    if (lane == nullptr || run == nullptr || !run_ensure_events(run, context))
        return nullptr;
    launch->ends_run = add(pacer, lane, launch, now_ns);
    return run;
}

void pacing_begin(struct launch *launch)
{
    /* In a forked child the first call fails, so the child never takes a lock that its parent held. */
    CUcontext context = nullptr;
    if (stream_context(launch->stream, &context) != CUDA_SUCCESS || context == nullptr)
        return;
    /* NCCL's kernels spin until their peers arrive, which may take for ever. So they are neither charged nor delayed. */
    launch->is_collective = launch->threads != 0 && kernels_is_collective((CUfunction)launch->code);
    if (join_open_run(context, launch))
        return;
    DEFER_CANCELLATION();
    /* A library can initialize the driver without passing our cuInit. Joining calls the loader, so it comes before the lock. */
    if (stream_is_capturing(launch->stream) || membership_join() != CUDA_SUCCESS)
        return;
    if (close_run(context, launch->stream, launch))
        return;
    struct pacer *pacer = pacer_lock(context);
    if (pacer == nullptr)
        return;
    struct run *run = admit(pacer, context, launch);
    pacer_unlock(pacer);
    if (run != nullptr)
        run_open(run, launch->stream);
}

CUresult pacing_end(const struct launch *launch, CUresult result)
{
    if (launch->ends_run != nullptr)
        run_close(launch->ends_run, launch->stream);
    return result;
}

/* Returns nullptr for a stream that the library must leave alone. */
static CUcontext paced_context(CUstream stream)
{
    CUcontext context = stream_is_capturing(stream) ? nullptr : stream_context_or_null(stream);
    return context != nullptr && membership_join() == CUDA_SUCCESS ? context : nullptr;
}

void pacing_close_run(CUstream stream)
{
    DEFER_CANCELLATION();
    CUcontext context = paced_context(stream);
    if (context != nullptr)
        close_run(context, stream, nullptr);
}

void pacing_begin_event(CUstream stream)
{
    if (!thread_note(RECORDS_EVENT))
        return;
    DEFER_CANCELLATION();
    CUcontext context = paced_context(stream);
    struct pacer *pacer = context == nullptr ? nullptr : pacer_lock(context);
    if (pacer == nullptr)
        return;
    if (pacer_refresh(pacer) && pacer->rate.percent != NO_LIMIT_PERCENT)
        pause_if_due(pacer, true);
    pacer_unlock(pacer);
}
