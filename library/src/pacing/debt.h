/* The arithmetic of the limit: work of t seconds at p percent is a debt of t * 100 / p seconds, which passing time pays off. */
#pragma once

#include "pacing/values.h"
#include "system/clock.h"

#include <stdint.h>

/* More is forgiven. This bounds every pause, whatever was measured. */
#define MAX_DEBT_NS (4 * SECOND_NS)

/* A negative debt is savings: time in which the container did not use its `cores`. */
#define MAX_SAVINGS_NS (15 * SECOND_NS)

/* Returns the debt after a charge, which is negative for a refund. Savings are spent first. */
int64_t debt_after_charge_ns(int64_t debt_ns, int64_t work_ns, struct rate rate);

/* Whether a launch must pause. */
bool debt_needs_pause(int64_t debt_ns);

/* Whether it must pause even if that separates it from work in other streams, with which it would have shared the GPU. */
bool debt_needs_urgent_pause(int64_t debt_ns);

/* Returns for how long a launch that pauses must go on doing so. */
int64_t debt_pause_ns(int64_t debt_ns);

/* Returns the least work that a busy program does between two pauses. */
int64_t debt_work_between_pauses_ns(int percent);
