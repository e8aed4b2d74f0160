#include "pacing/prices.h"

#include "pacing/debt.h"
#include "system/clock.h"

#include <stddef.h>

/* The first measurement can include the load of a module, or a peer's start. */
enum { MEASUREMENTS_FOR_PRICE = 2 };

/* A new measurement has this part in the price. */
enum { PRICE_MEMORY = 8 };

/* Two events take the GPU about 5 microseconds, so only one in ONE_IN of the launches below SHORT_NS is timed. */
#define SHORT_NS (MILLISECOND_NS / 4)
enum { ONE_IN = 16 };

/* With several streams, this many launches of a short shape are all timed. A wait for a peer that is not timed raises the scale,
 * and most of all at the start, when the history has little else. */
enum { EARLY_MEASUREMENTS = 64 };

/* The shortest time rises by this part with each longer one, so it follows a shape whose work has grown. */
enum { SHORTEST_MEMORY = 16 };

/* A launch that takes this much longer must not stand for others, so all launches of its shape are timed from then on. A
 * neighbor's time slice is shorter than this, and a peer's pause is longer. */
#define OUTLIER_NS (20 * MILLISECOND_NS)

/* An outlier that adds this multiple of the shortest time may have waited for a peer in another container. A busy neighbor or two
 * add less. */
enum { SUSPICIOUS_EXCESS = 3 };

/* A launch that blocks until its kernel has ended is doubtful as a whole. This factor lets its price follow its work. */
enum { DOUBTFUL_GROWTH = 4 };

/* A program may change its graph before every launch. If each change dropped the shortest time, waits would be charged. */
#define KEPT_NS (20 * SECOND_NS)

/* A shape takes the first empty one of this many places. Taken places form runs, and a run of this length is rare until the table
 * is half full. So the shapes of a program's loop do not replace each other. */
enum { PLACES = 64 };

/* The multiplier is 2^64 divided by the golden ratio. The shift brings its best bits to the end that indexes the table. */
static uint64_t mix(uint64_t key, uint64_t value)
{
    key = (key ^ value) * UINT64_C(0x9E3779B97F4A7C15);
    return key ^ (key >> 32);
}

/* The key 0 marks an empty place. */
static uint64_t finish_key(uint64_t key)
{
    return key | UINT64_C(1) << 63;
}

uint64_t prices_key_of_kernel(const void *function, uint64_t blocks, uint64_t threads)
{
    return finish_key(mix(mix(mix(0, (uintptr_t)function), blocks), threads));
}

uint64_t prices_key_of_graph(const void *graph)
{
    return finish_key(mix(0, (uintptr_t)graph));
}

/* The generator is Knuth's for MMIX. */
static uint64_t draw(struct prices *prices, uint64_t count)
{
    prices->random = prices->random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (prices->random >> 33) % count;
}

/* Returns the place of `key`, or else its first empty one, or else nullptr. No place becomes empty again, so the key cannot be
 * behind an empty one. */
static struct shape *search(struct prices *prices, uint64_t key)
{
    for (uint64_t place = 0; place < PLACES; place++) {
        struct shape *shape = &prices->shapes[(key + place) % SHAPES];
        if (shape->key == key || shape->key == 0)
            return shape;
    }
    return nullptr;
}

struct shape *prices_find(struct prices *prices, uint64_t key)
{
    struct shape *shape = search(prices, key);
    return shape != nullptr && shape->key == key ? shape : nullptr;
}

struct shape *prices_add(struct prices *prices, uint64_t key)
{
    struct shape *shape = search(prices, key);
    if (shape == nullptr)
        shape = &prices->shapes[(key + draw(prices, PLACES)) % SHAPES];
    *shape = (struct shape){.key = key};
    return shape;
}

void prices_drop(struct prices *prices, uint64_t key, int64_t now_ns)
{
    struct shape *shape = prices_find(prices, key);
    if (shape == nullptr || now_ns < shape->kept_until_ns)
        return;
    shape->measurements = 0;
    shape->kept_until_ns = now_ns + KEPT_NS;
}

struct bill prices_bill(struct prices *prices, const struct shape *shape, int lanes)
{
    struct bill bill = {.key = shape->key, .weight = 1, .is_collective = shape->is_collective, .may_wait = shape->may_wait};
    bill.lacks_price = !shape->is_collective && shape->measurements < MEASUREMENTS_FOR_PRICE;
    if (bill.lacks_price || bill.is_collective)
        return bill;
    bill.prepaid_ns = shape->price_ns;
    bool is_early = lanes > 1 && shape->measurements < EARLY_MEASUREMENTS;
    /* Every 16th launch would always be the same one of a program's loop. */
    if (shape->price_ns < SHORT_NS && !shape->has_outliers && !is_early)
        bill.weight = draw(prices, ONE_IN) == 0 ? ONE_IN : 0;
    return bill;
}

/* A peer's pause makes a kernel wait about once for each pause. So this tolerance costs a program at most a quarter of its work.
 */
static int64_t tolerance_ns(int percent)
{
    return debt_work_between_pauses_ns(percent) / 4;
}

/* Waiting only adds to a kernel's time, and the rank that arrives last does not wait. */
static int64_t excess_of(const struct shape *shape, int64_t elapsed_ns, int percent)
{
    return shape->may_wait ? time_max(elapsed_ns - shape->shortest_ns - tolerance_ns(percent), 0) : 0;
}

/* The host can stall between the two events while the GPU is idle: the driver loads a function at its first launch, another
 * thread holds the driver's lock, or the container has used up its CPU quota. */
static int64_t believable_ns(const struct shape *shape, const struct bill *bill, int64_t doubtful_ns)
{
    if (bill->is_first)
        return 0;
    return time_min(doubtful_ns, time_max(shape->price_ns, shape->shortest_ns) * DOUBTFUL_GROWTH + SHORT_NS);
}

/* A shape's first launches have no shortest time to compare with, so their wait for a peer's start shows only afterwards. */
static int64_t earlier_wait_ns(const struct shape *shape, int64_t elapsed_ns)
{
    int64_t saved_ns = shape->measurements == 0 ? 0 : shape->shortest_ns - elapsed_ns;
    return saved_ns > time_max(OUTLIER_NS, elapsed_ns * SUSPICIOUS_EXCESS) ? saved_ns : 0;
}

static void learn(struct shape *shape, int64_t elapsed_ns, int64_t work_ns, int percent)
{
    int64_t risen_ns = shape->shortest_ns + (shape->shortest_ns + tolerance_ns(percent)) / SHORTEST_MEMORY;
    shape->shortest_ns = shape->measurements == 0 ? elapsed_ns : time_min(elapsed_ns, risen_ns);
    if (shape->measurements < MEASUREMENTS_FOR_PRICE)
        shape->price_ns = work_ns;
    else
        shape->price_ns += (work_ns - shape->price_ns) / PRICE_MEMORY;
    if (shape->measurements < EARLY_MEASUREMENTS)
        shape->measurements++;
}

struct totals prices_settle(struct prices *prices, const struct bill *bill, struct measurement measurement, int percent)
{
    if (bill->is_collective)
        return (struct totals){.waiting_ns = measurement.elapsed_ns};

    struct shape replaced = {.may_wait = bill->may_wait};
    struct shape *shape = prices_find(prices, bill->key);
    if (shape == nullptr)
        shape = &replaced;

    int64_t certain_ns = measurement.elapsed_ns - measurement.doubtful_ns;
    int64_t added_ns = shape->measurements == 0 ? 0 : certain_ns - shape->shortest_ns;
    int64_t waited_ns = earlier_wait_ns(shape, measurement.elapsed_ns);
    bool is_outlier = added_ns > OUTLIER_NS;
    if (is_outlier || waited_ns > 0)
        shape->has_outliers = true;
    if (is_outlier && added_ns > shape->shortest_ns * SUSPICIOUS_EXCESS)
        shape->may_wait = true;
    int weight = is_outlier ? 1 : bill->weight;

    int64_t doubtful_ns = believable_ns(shape, bill, measurement.doubtful_ns);
    int64_t elapsed_ns = certain_ns + doubtful_ns;
    int64_t excess_ns = excess_of(shape, elapsed_ns, percent);
    if (shape->may_wait)
        waits_add(&prices->waits, excess_ns, weight);
    int64_t work_ns = elapsed_ns - excess_ns + waits_work_ns(&prices->waits, excess_ns, percent);
    learn(shape, measurement.elapsed_ns, work_ns, percent);
    return (struct totals){
        .charged_ns = (work_ns - bill->prepaid_ns) * weight,
        .timed_ns = work_ns * weight,
        .doubtful_ns = time_min(doubtful_ns, work_ns) * weight,
        .waiting_ns = (elapsed_ns - work_ns) * weight + waited_ns,
    };
}
