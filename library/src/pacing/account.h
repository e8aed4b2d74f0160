/* The container's debt on one GPU. Work of t seconds at p percent costs t * 100 / p seconds, which passing time pays off.
 *
 * All its processes update the account, none waits for another, and any value in it may be garbage.
 */
#pragma once

#include "pacing/meter.h"
#include "share/pacing_account.h"

/* More is forgiven. These bound the harm of a time that was no work, as under a debugger. */
#define MAX_LAUNCH_COST_NS (3800 * MILLISECOND_NS)
#define MAX_DEBT_NS (360 * SECOND_NS)

/* A negative debt is savings: time in which a container with the policy `balance` did not use its `cores`. */
#define MAX_SAVINGS_NS (15 * SECOND_NS)

struct rate {
    int percent;         /* the limit */
    int savings_percent; /* what unused time is worth: `cores` with the policy `balance`, and otherwise 0 */
};

/* Returns -MAX_SAVINGS_NS to MAX_DEBT_NS. */
int64_t account_debt_ns(const struct account *account, int64_t now_ns);

/* Launches that have run. */
struct work {
    int64_t ready_ns; /* since then, they have waited only for the GPU */
    struct interval busy;
    int64_t unseen_ns; /* before that, they may have run for this long */
    unsigned launches;
};

/* Charges the part of the work's time that nothing was charged for yet. */
void account_charge(struct account *account, struct work work, struct rate rate, int64_t now_ns);

/* Notes the time of work that is free, which NVML will show. */
void account_waive(struct account *account, int64_t time_ns);

/* Notes that work may have run in the part of an interval that is not charged. */
void account_note_unseen(struct account *account, struct interval interval);

/* Notes that NVML will show an unknown amount of free work, until that time at most. */
void account_exempt(struct account *account, int64_t until_ns);

void account_drop_savings(struct account *account, int64_t now_ns);

struct meter account_meter(const struct account *account);

/* Returns true for only one caller, and only if the last reading is that old. The caller then calls account_rebill. A reading
 * takes milliseconds, so it is skipped if the container is within a fixed limit whatever NVML says. */
bool account_claim_reading(struct account *account, int64_t age_ns, struct rate rate, int64_t now_ns);

/* Corrects the charges since the last reading by NVML's figures. */
void account_rebill(struct account *account, struct utilization utilization, int cores_percent, struct rate rate, int64_t now_ns);
