#include "pacing/steps.h"

/* The debt for more work than this is paid at once. So steps that vary gain no more, and only once. */
#define GRADUAL_NS (3 * SECOND_NS)

/* It does not depend on the limit, because ranks may have different ones. */
#define CUT_NS (120 * MILLISECOND_NS)

/* The host needs about this long for a launch. */
enum { SHORTEST_LAUNCH_NS = 5000 };
enum { MEAN_MEMORY = 32, REPEATED_MEMORY = 64 };

void sequence_add(struct sequence *sequence, int64_t predicted_ns)
{
    predicted_ns = time_max(predicted_ns, SHORTEST_LAUNCH_NS);
    sequence->length++;
    sequence->work_ns = time_min(sequence->work_ns + predicted_ns, INT64_MAX / 2);
    sequence->mean_ns += (predicted_ns - sequence->mean_ns) / MEAN_MEMORY;
}

/* A rank that waits for its peers predicts more work than they do. So the work of a repeated sequence rises only slowly. */
void sequence_restart(struct sequence *sequence)
{
    if (sequence->length == 0)
        return;
    bool is_repeated = sequence->length == sequence->last_length;
    int64_t most_ns = is_repeated ? sequence->last_work_ns + sequence->last_work_ns / REPEATED_MEMORY : INT64_MAX;
    *sequence = (struct sequence){
        .last_length = sequence->length, .last_work_ns = time_min(sequence->work_ns, most_ns), .mean_ns = sequence->mean_ns};
}

static bool fits_one_pause(const struct sequence *sequence, int percent)
{
    int64_t work_ns = sequence->length <= sequence->last_length ? sequence->last_work_ns : sequence->work_ns;
    return work_ns <= LONGEST_PAUSE_NS * percent / 100;
}

bool sequence_is_short(const struct sequence *sequence, int percent)
{
    return sequence->length == 0 || fits_one_pause(sequence, percent);
}

/* Other sequences are cut into steps of CUT_NS at most. */
static bool stays_whole(const struct sequence *sequence, int percent)
{
    return sequence->last_length > 0 && fits_one_pause(sequence, percent);
}

/* The distance between two cuts is a power of two. So ranks whose predictions differ a little still agree on it. */
bool sequence_is_cut(const struct sequence *sequence, int percent)
{
    double distance = (double)(sequence->length & -sequence->length);
    int64_t most_ns = time_min(CUT_NS, LONGEST_PAUSE_NS * percent / 100);
    return 2 * distance * (double)sequence->mean_ns > (double)most_ns && !stays_whole(sequence, percent);
}

int64_t sequence_queue_ns(const struct sequence *sequence, int percent)
{
    int64_t longest_ns = LONGEST_PAUSE_NS * percent / 100;
    return stays_whole(sequence, percent)
               ? longest_ns
               : time_clamp(2 * FREE_DEBT_NS * percent / 100, time_min(2 * CUT_NS, longest_ns), longest_ns);
}

void steps_end(struct steps *steps, int64_t debt_ns, int percent, int64_t now_ns)
{
    int64_t due_ns = time_max(debt_ns - FREE_DEBT_NS, 0);
    if (steps->began_ns == 0)
        *steps = (struct steps){.debt_ns = time_max(debt_ns, 0), .inherited_until_ns = now_ns + due_ns};

    int64_t launches = time_max(steps->launches, 1);
    int64_t added_ns = time_max(debt_ns - steps->debt_ns, 0) / launches;
    int64_t usual_ns = time_min(added_ns, steps->usual_ns + (added_ns - steps->usual_ns) * percent / 300);
    /* The steps before the debt may be of another kind, such as a warm-up. */
    if (added_ns > 0 && (steps->usual_ns > 0 || debt_ns > FREE_DEBT_NS))
        steps->usual_ns = steps->usual_ns == 0 ? added_ns : usual_ns;
    usual_ns *= launches;

    int64_t pause_ns = time_max(usual_ns + (due_ns - usual_ns) * percent / 200, due_ns - GRADUAL_NS * 100 / percent);
    pause_ns = time_max(pause_ns, steps->inherited_until_ns - now_ns);
    pause_ns = time_min(pause_ns, time_min(due_ns, LONGEST_PAUSE_NS * time_max(steps->lanes, 1)));
    steps->launches = steps->lanes = 0;
    steps->began_ns = now_ns + pause_ns;
    if (pause_ns > 0)
        steps->resumed_ns = steps->began_ns;
    steps->debt_ns = time_max(debt_ns - pause_ns, 0);
}

bool steps_are_behind(const struct steps *steps, int64_t debt_ns, int percent, int64_t now_ns)
{
    return now_ns < steps->inherited_until_ns || debt_ns > GRADUAL_NS * 100 / percent + SECOND_NS;
}
