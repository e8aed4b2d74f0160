/* The ledger: a file in the container's tmpfs that all its CUDA processes map.
 *
 * Each process has a row, and no process ever waits for another. Every program in the container can write the file, so no value
 * in it may be trusted as an index, a divisor or a time to wait.
 */
#pragma once

#include "share/layout.h"
#include "share/pacing_account.h"

#include <stdatomic.h>
#include <stdint.h>

enum counter {
    COUNTER_RESIDENT, /* what the process knows that it has on the GPU; it counts only while NVML does not list the process */
    COUNTER_MANAGED,  /* managed memory, which NVML lists for no process */
    COUNTER_PENDING,  /* allocations that are under way */
    COUNTERS,
};

struct ledger_row {
    _Atomic uint32_t pid; /* as NVML reports it, or 0 if that is unknown */
    _Atomic uint32_t pid_namespace;
    _Atomic uint64_t bytes[LIMITS_SLOTS][COUNTERS];
};

/* The container's last reading of one GPU. usage/usage.c explains the fields. */
struct ledger_reading {
    _Atomic uint64_t requested_bytes;
    _Atomic uint64_t resident_base_bytes;
    _Atomic uint64_t total_base_bytes;
    _Atomic int64_t read_at_ns;
};

/* What the container knows about the contexts on one GPU. memory/context_size.c explains the fields. */
struct ledger_contexts {
    _Atomic uint64_t least_bytes;
    _Atomic int64_t first_deadline_ns;
};

/* The version and the rows come first, so that a reader outside the container does not depend on the rest. */
struct ledger {
    _Atomic uint32_t version; /* 0 until a process has taken a row */
    _Atomic uint32_t used_rows;
    struct ledger_row rows[LEDGER_ROWS];
    struct ledger_reading readings[LIMITS_SLOTS];
    struct account accounts[LIMITS_SLOTS];
    struct ledger_contexts contexts[LIMITS_SLOTS];
};

/* Never returns nullptr. If the file is unusable, the process gets a ledger of its own. */
struct ledger *ledger(void);

/* Returns how many rows have ever had an owner. */
unsigned ledger_row_count(void);

/* Gives this process a row. Call it once. */
void ledger_take_row(void);

/* Returns nullptr before ledger_take_row, and in a forked child. */
struct ledger_row *ledger_own_row(void);

/* Returns a number for this process's PID namespace. */
uint32_t ledger_pid_namespace(void);

/* These change a counter of the own row, which must exist. */
void ledger_add(int slot, enum counter counter, uint64_t bytes);
void ledger_subtract(int slot, enum counter counter, uint64_t bytes);

/* Clears the rows of processes that have exited. */
void ledger_clear_dead_rows(void);
