/* What a row's COUNTER_RESIDENT says. The monitor depends on a row's size, so the trials share that counter with the bytes. */
#pragma once

#include "share/ledger.h"

#define ROW_TRIAL (UINT64_C(1) << 54) /* for each object that the process may yet undo: see admission.h */

static inline uint64_t row_bytes(const struct ledger_row *row, int slot)
{
    return row->bytes[slot][COUNTER_RESIDENT] % ROW_TRIAL;
}

static inline bool row_has_trial(const struct ledger_row *row, int slot)
{
    return row->bytes[slot][COUNTER_RESIDENT] >= ROW_TRIAL;
}
