/* What this process's live addresses and handles stand for. The bytes of each entry are in a counter of the process's row.
 *
 * Remove an entry before the driver frees its object: another thread can get the same address at once. If the driver then fails,
 * only managed memory needs its entry back, because NVML counts all other. In a forked child, the books appear empty.
 */
#pragma once

#include "share/ledger.h"
#include "share/share.h"
#include "usage/usage.h"

enum book {
    BOOK_ADDRESSES,
    BOOK_ARRAYS,
    BOOK_CONTEXTS,
    BOOK_GRAPHS,
    BOOK_KERNELS,          /* the handles that are a CUkernel */
    BOOK_MAPPINGS,         /* of cuMemMap, by address */
    BOOK_PHYSICAL,         /* the handles of cuMemCreate */
    BOOK_PRIMARY_CONTEXTS, /* by device */
    BOOK_STACKS,           /* by context */
};

struct entry {
    enum book book;
    uint64_t key;
    CUdevice device;
    int slot;
    enum counter counter;
    uint64_t bytes;
    CUcontext context;   /* the context with which the object ends, or nullptr */
    unsigned references; /* beyond the first */
    union {
        bool replaces_plain; /* managed memory that the program takes for plain memory */
        struct {
            CUmemGenericAllocationHandle handle;
            uint64_t bytes;
        } mapping;
        bool is_primary;
        void *needs; /* of a graph */
        uint64_t frame_bytes;
    };
};

/* Returns an entry for resident memory that ends with the current context. */
struct entry books_entry(const struct share *share, enum book book, uint64_t key, uint64_t bytes);

/* Replaces an entry with the same key, whose object must have ended without passing a hook. */
void books_add(struct entry entry);

bool books_find(enum book book, uint64_t key, struct entry *found);

/* Adds a reference to an entry. Returns false if there is none. */
bool books_retain(enum book book, uint64_t key);

/* Drops a reference, and the entry with its last one. */
bool books_release(enum book book, uint64_t key, struct entry *released);

/* These visit all entries, so they are slow. The test runs under the books' lock, and may call the driver only for
 * books_remove_if, which returns whether it removed any. */
typedef bool entry_test(const struct entry *entry, const void *argument);
bool books_has_any(entry_test *test, const void *argument);
bool books_remove_if(entry_test *test, const void *argument);
