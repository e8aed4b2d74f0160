#include "usage/books.h"

#include "driver/driver.h"
#include "system/cancellation.h"

#include <pthread.h>
#include <stdlib.h>

enum { BUCKET_BITS = 14, BUCKETS = 1 << BUCKET_BITS };

struct node {
    struct entry entry;
    struct node *next;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct node *buckets[BUCKETS];

/* Returns false in a forked child, which has its parent's entries, and perhaps a locked mutex. */
static bool lock_books(void)
{
    return ledger_own_row() != nullptr && pthread_mutex_lock(&mutex) == 0;
}

static void unlock_books(void)
{
    pthread_mutex_unlock(&mutex);
}

/* Returns the link to an entry, or the null link at the end of its bucket. */
static struct node **link_to(enum book book, uint64_t key)
{
    /* Fibonacci hashing, because the low bits of addresses are all zero. */
    struct node **link = &buckets[key * UINT64_C(0x9E3779B97F4A7C15) >> (64 - BUCKET_BITS)];
    while (*link != nullptr && ((*link)->entry.key != key || (*link)->entry.book != book))
        link = &(*link)->next;
    return link;
}

static void remove_at(struct node **link)
{
    struct node *node = *link;
    ledger_subtract(node->entry.slot, node->entry.counter, node->entry.bytes);
    *link = node->next;
    free(node);
}

struct entry books_entry(const struct share *share, enum book book, uint64_t key, uint64_t bytes)
{
    CUcontext context = nullptr;
    cuda()->cuCtxGetCurrent(&context);
    return (struct entry){
        .book = book,
        .key = key,
        .device = share->device,
        .slot = share->limits.slot,
        .counter = COUNTER_RESIDENT,
        .bytes = bytes,
        .context = context,
    };
}

void books_add(struct entry entry)
{
    if (!lock_books())
        return;
    /* Without memory for the entry, the bytes stay counted until the process exits. */
    ledger_add(entry.slot, entry.counter, entry.bytes);
    struct node **link = link_to(entry.book, entry.key);
    if (*link != nullptr)
        remove_at(link);
    struct node *node = malloc(sizeof *node);
    if (node != nullptr) {
        *node = (struct node){entry, *link};
        *link = node;
    }
    unlock_books();
}

bool books_find(enum book book, uint64_t key, struct entry *found)
{
    if (!lock_books())
        return false;
    const struct node *node = *link_to(book, key);
    if (node != nullptr)
        *found = node->entry;
    unlock_books();
    return node != nullptr;
}

bool books_retain(enum book book, uint64_t key)
{
    if (!lock_books())
        return false;
    struct node *node = *link_to(book, key);
    if (node != nullptr)
        node->entry.references++;
    unlock_books();
    return node != nullptr;
}

bool books_release(enum book book, uint64_t key, struct entry *released)
{
    if (!lock_books())
        return false;
    struct node **link = link_to(book, key);
    bool is_found = *link != nullptr;
    if (is_found) {
        *released = (*link)->entry;
        if (released->references == 0)
            remove_at(link);
        else
            (*link)->entry.references--;
    }
    unlock_books();
    return is_found;
}

bool books_has_any(entry_test *test, const void *argument)
{
    if (!lock_books())
        return false;
    bool is_found = false;
    for (size_t i = 0; i < BUCKETS && !is_found; i++)
        for (const struct node *node = buckets[i]; node != nullptr && !is_found; node = node->next)
            is_found = test(&node->entry, argument);
    unlock_books();
    return is_found;
}

bool books_remove_if(entry_test *test, const void *argument)
{
    DEFER_CANCELLATION();
    if (!lock_books())
        return false;
    bool has_removed = false;
    for (size_t i = 0; i < BUCKETS; i++) {
        struct node **link = &buckets[i];
        while (*link != nullptr) {
            if (test(&(*link)->entry, argument)) {
                remove_at(link);
                has_removed = true;
            } else {
                link = &(*link)->next;
            }
        }
    }
    unlock_books();
    return has_removed;
}
