#include "pacing/pacers.h"

#include "driver/driver.h"
#include "system/cancellation.h"
#include "system/clock.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

struct entry {
    struct pacer pacer; /* first, so that a pacer's address is its entry's */
    pthread_mutex_t mutex;
    unsigned long long context_id; /* of the pacer */
    uint64_t set_ups;
    atomic_bool is_set_up;
    _Atomic(CUcontext) context; /* nullptr if the entry is free */
    struct entry *next;
};

/* The list only grows, so it is searched without the lock. A forked child takes no lock here: its driver calls fail first. */
static struct entry *_Atomic entries;
static pthread_mutex_t entries_mutex = PTHREAD_MUTEX_INITIALIZER;

static struct entry *find(CUcontext context)
{
    struct entry *entry = entries;
    while (entry != nullptr && entry->context != context)
        entry = entry->next;
    return entry;
}

static struct entry *add_free_entry(void)
{
    struct entry *entry = calloc(1, sizeof *entry);
    if (entry == nullptr)
        return nullptr;
    pthread_mutex_init(&entry->mutex, nullptr);
    entry->next = entries;
    entries = entry;
    return entry;
}

static struct entry *claim(CUcontext context)
{
    pthread_mutex_lock(&entries_mutex);
    struct entry *entry = find(context);
    if (entry == nullptr)
        entry = find(nullptr);
    if (entry == nullptr)
        entry = add_free_entry();
    if (entry != nullptr)
        entry->context = context;
    pthread_mutex_unlock(&entries_mutex);
    return entry;
}

struct pacer *pacers_lock_context(CUcontext context)
{
    struct entry *entry = find(context);
    if (entry == nullptr)
        entry = claim(context);
    if (entry == nullptr)
        return nullptr;
    /* A context can end without passing a hook, but the driver never reuses its ID. Before CUDA 12 the ID stays 0. */
    unsigned long long id = 0;
    cuda()->cuCtxGetId(context, &id);
    pthread_mutex_lock(&entry->mutex);
    if (!entry->is_set_up || entry->context_id != id) {
        memset(&entry->pacer, 0, sizeof entry->pacer);
        pacer_init(&entry->pacer, context);
        entry->context_id = id;
        entry->set_ups++;
        entry->is_set_up = true;
    }
    return &entry->pacer;
}

void pacers_unlock(struct pacer *pacer)
{
    pthread_mutex_unlock(&((struct entry *)pacer)->mutex);
}

bool pacers_sleep(struct pacer *pacer, int64_t duration_ns)
{
    struct entry *entry = (struct entry *)pacer;
    uint64_t set_ups = entry->set_ups;
    pthread_mutex_unlock(&entry->mutex);
    clock_sleep_ns(duration_ns);
    pthread_mutex_lock(&entry->mutex);
    return entry->is_set_up && entry->set_ups == set_ups;
}

void pacers_forget_context(CUcontext context)
{
    struct entry *entry = context == nullptr ? nullptr : find(context);
    if (entry == nullptr)
        return;
    entry->is_set_up = false;
    entry->context = nullptr;
}

void pacers_release_context(CUcontext context)
{
    DEFER_CANCELLATION();
    if (context == nullptr || find(context) == nullptr)
        return;
    struct pacer *pacer = pacers_lock_context(context);
    if (pacer == nullptr)
        return;
    pacer_destroy_events(pacer);
    pacers_forget_context(context);
    pacers_unlock(pacer);
}

/* A graph can be launched in any context. */
void pacers_drop_price(uint64_t key)
{
    for (struct entry *entry = entries; entry != nullptr; entry = entry->next) {
        pthread_mutex_lock(&entry->mutex);
        prices_drop(&entry->pacer.prices, key, clock_now_ns());
        pthread_mutex_unlock(&entry->mutex);
    }
}
