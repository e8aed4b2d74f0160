/* Nothing runs in the background: each call first simulates the time since the last one, from one change to the next.
 *
 * A GPU runs one process at a time, and preempts it after a time slice if another has work. Events are stamped by the
 * clock, so they include the slices of others. Source: NVIDIA's MPS guide, "Architecture". The length of a slice was
 * measured on an H200 with driver 580.178.04.
 */
#include "timeline.h"

#include <fcntl.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { MAX_QUEUES = 256, SLICE_NS = 2090000 };

#define ADVANCE() __attribute__((cleanup(unlock), unused)) int locked_ = lock_and_advance()
#define EACH_CLIENT(name) (struct client *name = timeline->clients; name < timeline->clients + timeline->client_count; name++)
#define EACH_QUEUE(name) (struct queue *name = timeline->queues; name < timeline->queues + timeline->queue_count; name++)

struct client {
    unsigned pid;
    uint64_t minor;
    uint64_t slice_end_ns; /* 0 unless it has the GPU */
    uint64_t slice_start_ns;
    bool has_work;
    unsigned load; /* the width of its running work, and at least WHOLE_GPU */
    uint64_t launched_collectives, started_collectives;
    uint64_t busy_ns, sampled_busy_ns;
    unsigned char percents[KEPT_SAMPLES];
};

struct queue {
    unsigned client;
    bool is_released;
    uint64_t submitted, finished, reported;
};

/* It has no pointers into itself, because each process maps it at another address. */
static struct timeline {
    atomic_flag lock;
    uint64_t now_ns;
    unsigned client_count, queue_count;
    struct client clients[MAX_CLIENTS];
    struct queue queues[MAX_QUEUES];
    struct slot {
        struct work work;
        uint64_t ended_ns;
    } slots[MAX_QUEUES][QUEUE_LENGTH];
} *_Atomic timeline;
static uint64_t period_ns;

bool timeline_is_shared(void)
{
    return getenv("VGPU_MOCK_TIMELINE") != NULL;
}

uint64_t timeline_sample_period_ns(void)
{
    return strtoull(getenv("VGPU_MOCK_SAMPLE_MS") ?: "200", NULL, 10) * 1000000;
}

static void map_timeline(void)
{
    int file = timeline_is_shared() ? open(getenv("VGPU_MOCK_TIMELINE"), O_RDWR | O_CLOEXEC) : -1;
    int flags = timeline_is_shared() ? MAP_SHARED : MAP_PRIVATE | MAP_ANONYMOUS;
    void *mapped = mmap(NULL, sizeof *timeline, PROT_READ | PROT_WRITE, flags, file, 0);
    if (mapped == MAP_FAILED || (file >= 0 && (ftruncate(file, sizeof *timeline) != 0 || close(file) != 0))) {
        perror("cannot map the simulated GPUs' timeline");
        abort();
    }
    period_ns = timeline_sample_period_ns();
    timeline = mapped;
}

static struct slot *slot_at(const struct queue *queue, uint64_t count)
{
    return &timeline->slots[queue - timeline->queues][count % QUEUE_LENGTH];
}

static struct client *client_of(const struct queue *queue)
{
    return &timeline->clients[queue->client];
}

static struct work *first_work(const struct queue *queue)
{
    return queue->finished < queue->submitted ? &slot_at(queue, queue->finished)->work : NULL;
}

static bool is_held_up(const struct work *work)
{
    return timeline->queues[work->after_queue].finished < work->after_count;
}

/* The queue's first work, if it is a copy or its client has the GPU. */
static struct work *running_work(const struct queue *queue)
{
    struct work *work = first_work(queue);
    return work != NULL && !is_held_up(work) && (work->is_copy || client_of(queue)->slice_end_ns != 0) ? work : NULL;
}

static bool is_spinning(const struct work *work)
{
    unsigned started = 0;
    if (work->ranks == 0)
        return false;
    for EACH_CLIENT(client)
        started += client->started_collectives >= work->number;
    return started < work->ranks;
}

/* An idle GPU goes to the client that has waited longest. */
static void assign_slices(void)
{
    for EACH_CLIENT(client)
        client->has_work = false;
    for EACH_QUEUE(queue)
        client_of(queue)->has_work |= first_work(queue) != NULL && !first_work(queue)->is_copy;
    for EACH_CLIENT(client)
        if (!client->has_work || client->slice_end_ns <= timeline->now_ns)
            client->slice_end_ns = 0;
    for EACH_CLIENT(client) {
        bool is_next = client->has_work && client->slice_end_ns == 0;
        for EACH_CLIENT(other)
            if (other->minor == client->minor && other->has_work)
                is_next &= other->slice_end_ns == 0 && other->slice_start_ns >= client->slice_start_ns;
        if (is_next) {
            client->slice_start_ns = timeline->now_ns;
            client->slice_end_ns = timeline->now_ns + SLICE_NS;
        }
    }
}

static void start_work(void)
{
    for EACH_CLIENT(client)
        client->load = 0;
    for EACH_QUEUE(queue) {
        const struct work *work = running_work(queue);
        if (work != NULL)
            client_of(queue)->load += work->width;
        if (work != NULL && work->number > client_of(queue)->started_collectives)
            client_of(queue)->started_collectives = work->number;
    }
    for EACH_CLIENT(client)
        client->load = client->load > WHOLE_GPU ? client->load : WHOLE_GPU;
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t next_change_ns(void)
{
    uint64_t next_ns = (timeline->now_ns / period_ns + 1) * period_ns;
    for EACH_QUEUE(queue) {
        const struct work *work = running_work(queue);
        if (work != NULL && !work->is_copy)
            next_ns = smaller(next_ns, client_of(queue)->slice_end_ns);
        if (work != NULL && !is_spinning(work))
            next_ns = smaller(next_ns, timeline->now_ns + (work->left_ns * client_of(queue)->load + WHOLE_GPU - 1) / WHOLE_GPU);
    }
    return next_ns;
}

static void run_until(uint64_t time_ns)
{
    uint64_t passed_ns = time_ns - timeline->now_ns;
    timeline->now_ns = time_ns;
    for EACH_QUEUE(queue) {
        struct work *work = running_work(queue);
        if (work == NULL || is_spinning(work))
            continue;
        work->left_ns -= smaller(work->left_ns, passed_ns * WHOLE_GPU / client_of(queue)->load);
        if (work->left_ns == 0)
            slot_at(queue, queue->finished++)->ended_ns = time_ns;
    }
    for EACH_CLIENT(client) {
        client->busy_ns += client->slice_end_ns != 0 ? passed_ns : 0;
        if (passed_ns > 0 && time_ns % period_ns == 0) {
            uint64_t percent = ((client->busy_ns - client->sampled_busy_ns) * 100 + period_ns / 2) / period_ns;
            client->percents[time_ns / period_ns % KEPT_SAMPLES] = (unsigned char)percent;
            client->sampled_busy_ns = client->busy_ns;
        }
    }
}

static int lock_and_advance(void)
{
    struct timespec now;
    if (timeline == NULL)
        map_timeline();
    while (atomic_flag_test_and_set(&timeline->lock))
        sched_yield();
    clock_gettime(CLOCK_MONOTONIC, &now);
    uint64_t now_ns = (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
    if (timeline->client_count == 0)
        timeline->now_ns = now_ns;
    while (timeline->now_ns < now_ns) {
        assign_slices();
        start_work();
        run_until(smaller(now_ns, next_change_ns()));
    }
    return 0;
}

static void unlock(int *unused)
{
    (void)unused;
    atomic_flag_clear(&timeline->lock);
}

/* Only the queue's own process may call this, because `end_ns` points into its memory. */
static void report_ends(struct queue *queue)
{
    for (; queue->reported < queue->finished; queue->reported++) {
        const struct slot *slot = slot_at(queue, queue->reported);
        if (slot->work.end_ns != NULL)
            *slot->work.end_ns = slot->ended_ns;
    }
}

struct client *timeline_new_client(uint64_t minor)
{
    ADVANCE();
    if (timeline->client_count == MAX_CLIENTS)
        return NULL;
    timeline->clients[timeline->client_count] = (struct client){.pid = (unsigned)getpid(), .minor = minor};
    return &timeline->clients[timeline->client_count++];
}

struct queue *timeline_new_queue(struct client *client)
{
    ADVANCE();
    for EACH_QUEUE(queue) {
        if (client_of(queue) == client && queue->is_released && queue->finished == queue->submitted) {
            queue->is_released = false;
            return queue;
        }
    }
    if (timeline->queue_count == MAX_QUEUES)
        return NULL;
    timeline->queues[timeline->queue_count].client = (unsigned)(client - timeline->clients);
    return &timeline->queues[timeline->queue_count++];
}

void timeline_release_queue(struct queue *queue)
{
    ADVANCE();
    queue->is_released = true;
}

struct ticket timeline_room(struct queue *queue)
{
    ADVANCE();
    bool is_full = queue->submitted - queue->finished == QUEUE_LENGTH;
    return is_full ? (struct ticket){queue, queue->finished + QUEUE_LENGTH / 32} : (struct ticket){0};
}

struct ticket timeline_submit(struct queue *queue, struct work work)
{
    ADVANCE();
    report_ends(queue);
    work.number = work.ranks > 0 ? ++client_of(queue)->launched_collectives : 0;
    slot_at(queue, queue->submitted++)->work = work;
    return (struct ticket){queue, queue->submitted};
}

void timeline_submit_wait(struct queue *queue, struct ticket ticket)
{
    unsigned index = (unsigned)(ticket.queue - timeline->queues);
    timeline_submit(queue, (struct work){.is_copy = true, .after_queue = index, .after_count = ticket.count});
}

struct ticket timeline_last(struct queue *queue)
{
    return (struct ticket){queue, queue->submitted};
}

struct ticket timeline_unfinished(const struct client *client)
{
    ADVANCE();
    for EACH_QUEUE(queue)
        if (client_of(queue) == client && queue->finished < queue->submitted)
            return timeline_last(queue);
    return (struct ticket){0};
}

bool timeline_ran(struct ticket ticket)
{
    if (ticket.queue == NULL)
        return true;
    ADVANCE();
    report_ends(ticket.queue);
    return ticket.queue->finished >= ticket.count;
}

static bool lacks_peer(const struct work *work)
{
    unsigned launched = 0;
    for EACH_CLIENT(client)
        launched += client->launched_collectives >= work->number;
    return launched < work->ranks;
}

/* The longest work that a rank must still do before it starts this collective. */
static uint64_t longest_approach_ns(uint64_t number)
{
    uint64_t longest_ns = 0;
    for EACH_QUEUE(queue) {
        uint64_t count = queue->finished, approach_ns = 0;
        for (; count < queue->submitted && slot_at(queue, count)->work.number != number; count++)
            approach_ns += slot_at(queue, count)->work.left_ns;
        if (count < queue->submitted && approach_ns > longest_ns)
            longest_ns = approach_ns;
    }
    return longest_ns;
}

static uint64_t earliest_ns(struct ticket ticket)
{
    uint64_t time_ns = timeline->now_ns;
    for EACH_CLIENT(client)
        if (client != client_of(ticket.queue) && client->minor == client_of(ticket.queue)->minor && client->slice_end_ns > time_ns)
            time_ns += smaller(client->slice_end_ns - time_ns, SLICE_NS / 8); /* it may run out of work before its slice ends */
    for (uint64_t count = ticket.queue->finished; count < ticket.count; count++) {
        const struct work *work = &slot_at(ticket.queue, count)->work;
        if (is_held_up(work))
            return earliest_ns((struct ticket){&timeline->queues[work->after_queue], work->after_count});
        if (lacks_peer(work))
            return 0;
        if (work->ranks > 0 && count == ticket.queue->finished)
            time_ns += longest_approach_ns(work->number);
        time_ns += work->left_ns;
    }
    return time_ns;
}

uint64_t timeline_earliest_ns(struct ticket ticket)
{
    ADVANCE();
    return earliest_ns(ticket);
}

void timeline_forget_end(struct ticket ticket)
{
    ADVANCE();
    if (ticket.queue != NULL && ticket.count > ticket.queue->reported)
        slot_at(ticket.queue, ticket.count - 1)->work.end_ns = NULL;
}

uint64_t timeline_busy_ns(const struct client *client)
{
    ADVANCE();
    return client->busy_ns;
}

unsigned timeline_read_sample(uint64_t minor, uint64_t number, struct timeline_sample samples[MAX_CLIENTS])
{
    ADVANCE();
    unsigned count = 0;
    for EACH_CLIENT(client)
        if (client->minor == minor)
            samples[count++] = (struct timeline_sample){client->pid, client->percents[number % KEPT_SAMPLES]};
    return count;
}
