/* The ledger has a counter of all bytes that were ever requested. A reading is stored as a base: the usage minus that counter. So
 * base plus counter is the estimate, each needs one atomic variable, and no process needs a lock. Both wrap around harmlessly.
 */
#include "usage/usage.h"

#include "share/ledger.h"
#include "share/pids.h"
#include "system/cancellation.h"
#include "system/clock.h"
#include "system/log.h"
#include "usage/processes.h"
#include "usage/rows.h"

/* The estimate misses what passes no hook, such as a module. This age and the margin bound that error. */
#define MAX_READING_AGE_NS (100 * MILLISECOND_NS)
/* The driver serves a small allocation from a block of this size. */
#define PAGE_BYTES (2 * MIB)

static uint64_t sum_of_rows(int slot, enum counter counter)
{
    uint64_t bytes = 0;
    unsigned count = ledger_row_count();
    for (unsigned row = 0; row < count; row++)
        bytes = size_sum(bytes, ledger()->rows[row].bytes[slot][counter]);
    return bytes;
}

/* Returns the memory of the listed processes that registry has recorded. */
static uint64_t recorded_bytes(struct processes processes)
{
    uint64_t bytes = 0;
    struct recorded_pids recorded = pids_read_recorded();
    for (unsigned i = 0; i < processes.count; i++)
        if (processes.entries[i].usedGpuMemory > 0 && pids_is_recorded(recorded, processes.entries[i].pid))
            bytes = size_sum(bytes, processes.entries[i].usedGpuMemory);
    pids_free_recorded(recorded);
    return bytes;
}

/* NVML may name processes by the caller's PID namespace, and omit the others. So a PID from another one means nothing here. */
static unsigned pid_of(const struct ledger_row *row, uint32_t pid_namespace)
{
    return row->pid_namespace == pid_namespace ? row->pid : 0;
}

/* A process that NVML does not list counts with its own sum. Two rows can have one PID, as when a forked child keeps the row of a
 * process that has called exec. */
static uint64_t resident_bytes(int slot, struct processes processes)
{
    uint32_t pid_namespace = ledger_pid_namespace();
    const struct ledger_row *rows = ledger()->rows;
    const struct ledger_row *end = rows + ledger_row_count();
    uint64_t unidentified = 0;
    for (const struct ledger_row *row = rows; row < end; row++)
        if (processes_bytes_of(processes, pid_of(row, pid_namespace)) == 0)
            unidentified = size_sum(unidentified, row_bytes(row, slot));
    uint64_t identified = 0;
    for (const struct ledger_row *row = rows; row < end; row++)
        identified = size_sum(identified, processes_take(processes, pid_of(row, pid_namespace)));
    /* The recorded processes may be the unidentified ones, so a sum could count them twice. */
    return size_sum(identified, size_max(unidentified, recorded_bytes(processes)));
}

/* An allocation is first pending, then requested, then in NVML's list or a counter, and last no longer pending. This reads in the
 * order in which one that completes meanwhile is counted twice rather than never. */
struct reading usage_read(const struct limits *limits)
{
    DEFER_CANCELLATION();
    struct ledger_reading *shared = &ledger()->readings[limits->slot];
    int64_t started_ns = clock_now_ns();
    ledger_clear_dead_rows();
    uint64_t requested_bytes = shared->requested_bytes;
    uint64_t pending_bytes = sum_of_rows(limits->slot, COUNTER_PENDING);
    struct processes processes = processes_list(limits->uuid);
    if (processes.has_failed)
        LOG_ONCE("NVML cannot list the processes of %s; the memory limit applies, but misses contexts and modules", limits->uuid);
    struct usage usage = {.resident_bytes = resident_bytes(limits->slot, processes)};
    usage.total_bytes = size_sum(usage.resident_bytes, sum_of_rows(limits->slot, COUNTER_MANAGED));
    processes_free(processes);

    /* The bound keeps a damaged ledger's huge sums from wrapping around to a small estimate. */
    struct usage most = usage_plus(usage, pending_bytes);
    shared->resident_base_bytes = size_min(most.resident_bytes, INT64_MAX) - requested_bytes;
    shared->total_base_bytes = size_min(most.total_bytes, INT64_MAX) - requested_bytes;
    shared->read_at_ns = started_ns;
    return (struct reading){usage, pending_bytes};
}

uint64_t usage_unbooked_bytes(const struct limits *limits)
{
    DEFER_CANCELLATION();
    const struct ledger_row *row = ledger_own_row();
    struct processes processes = processes_list(limits->uuid);
    uint64_t listed_bytes = processes_bytes_of(processes, row->pid);
    processes_free(processes);
    return size_left(listed_bytes, row_bytes(row, limits->slot));
}

void usage_note_request(const struct limits *limits, uint64_t bytes)
{
    /* More than the share has the same effect as the share, and could wrap around. */
    ledger()->readings[limits->slot].requested_bytes += size_round_up(size_min(bytes, limits->memory_bytes), PAGE_BYTES);
}

bool usage_estimate(const struct limits *limits, struct usage *usage)
{
    const struct ledger_reading *shared = &ledger()->readings[limits->slot];
    int64_t read_at_ns = shared->read_at_ns;
    int64_t now_ns = clock_now_ns();
    if (read_at_ns > now_ns || read_at_ns < now_ns - MAX_READING_AGE_NS)
        return false;
    *usage = usage_last_estimate(limits);
    return true;
}

struct usage usage_last_estimate(const struct limits *limits)
{
    const struct ledger_reading *shared = &ledger()->readings[limits->slot];
    /* The bases come first. A base that is newer than the counter would give too little. */
    uint64_t resident_base_bytes = shared->resident_base_bytes;
    uint64_t total_base_bytes = shared->total_base_bytes;
    uint64_t requested_bytes = shared->requested_bytes;
    return (struct usage){resident_base_bytes + requested_bytes, total_base_bytes + requested_bytes};
}
