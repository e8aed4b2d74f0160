/* Where a program in debt pauses, and for how long. This file makes no call.
 *
 * A kernel that waits for a rank on another GPU looks like work, so all ranks must pause at the same launch. They synchronize at
 * the same launches, and count the same number between them. So a *step* ends at a synchronization, or else at a round count.
 *
 * If a rank paid for a wait at once, its pause would be longer than the one that it has waited for, and so on. So a step pays in
 * full only what all recent steps have cost. For other work it pauses half as long as that work took, and the next steps pay the
 * rest. Ranks then settle on equal pauses, and none waits.
 */
#pragma once

#include "pacing/times.h"

/* A step may pause this long for each of its lanes, because their launches can only overlap if one pause pays for all. */
#define LONGEST_PAUSE_NS (4 * SECOND_NS)

/* A lane's launches since its thread has last synchronized, with their predicted times. It starts as zeros. */
struct sequence {
    uint64_t length;
    int64_t work_ns;
    uint64_t last_length;
    int64_t last_work_ns; /* of the whole sequence before */
    int64_t mean_ns;      /* of the recent launches */
};

void sequence_add(struct sequence *sequence, int64_t predicted_ns);
void sequence_restart(struct sequence *sequence);

/* Whether one pause can pay for the sequence. */
bool sequence_is_short(const struct sequence *sequence, int percent);

/* Whether a step ends before the next launch, although the thread has not synchronized. */
bool sequence_is_cut(const struct sequence *sequence, int percent);

/* Returns the most work that the lane may queue. */
int64_t sequence_queue_ns(const struct sequence *sequence, int percent);

/* The steps of a context. It starts as zeros. */
struct steps {
    int64_t began_ns;   /* the current one. Until then, the context pauses */
    int64_t debt_ns;    /* at that time */
    int64_t launches;   /* since then */
    int64_t lanes;      /* that have had one of them */
    int64_t resumed_ns; /* the end of the last pause */
    int64_t usual_ns;   /* about the least debt for each launch that a recent step has added */

    /* The debt that the context has found at its first launch is paid then. It may end before gradual pauses have paid it. */
    int64_t inherited_until_ns;
};

/* Ends a step, and sets the time at which the next begins. */
void steps_end(struct steps *steps, int64_t debt_ns, int percent, int64_t now_ns);

/* Whether the pauses have not kept up with the debt. Every run is then a step, whatever was predicted. */
bool steps_are_behind(const struct steps *steps, int64_t debt_ns, int percent, int64_t now_ns);
