/* How much of a GPU's memory the container uses.
 *
 * The driver keeps the books: usage is what NVML lists for the container's processes, plus managed memory. So contexts, modules,
 * imports and crashes need no code here.
 */
#pragma once

#include "share/limits.h"
#include "system/sizes.h"

/* What to add to an estimate for memory that it has not seen. */
#define ESTIMATE_MARGIN_BYTES (256 * MIB)

struct usage {
    uint64_t resident_bytes;
    uint64_t total_bytes; /* resident and managed */
};

struct reading {
    struct usage usage;
    uint64_t pending_bytes; /* allocations that are under way; some may be in `usage` already */
};

static inline struct usage usage_plus(struct usage usage, uint64_t bytes)
{
    return (struct usage){size_sum(usage.resident_bytes, bytes), size_sum(usage.total_bytes, bytes)};
}

/* Asks NVML. */
struct reading usage_read(const struct limits *limits);

/* Returns what NVML lists for this process beyond its own sum, or 0 if it does not list the process. */
uint64_t usage_unbooked_bytes(const struct limits *limits);

/* Adds to the estimate of all processes. Call it after the bytes are pending in the ledger, or allocated. */
void usage_note_request(const struct limits *limits, uint64_t bytes);

/* Gives the last reading plus all requests since, without asking NVML. Returns false if that reading is too old. */
bool usage_estimate(const struct limits *limits, struct usage *usage);

/* Returns the same sum, however old the reading is. */
struct usage usage_last_estimate(const struct limits *limits);
