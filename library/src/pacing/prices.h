/* What a launch costs. It pays the mean of its shape in advance, and the difference once it has been timed.
 *
 * A shape is a function with the sizes of its grid and blocks, or a graph. This file makes no call.
 */
#pragma once

#include "pacing/values.h"
#include "pacing/waits.h"

enum { SHAPES = 4096 };

struct shape {
    uint64_t key;
    int measurements; /* only the first few dozen are counted */
    int64_t price_ns;
    int64_t shortest_ns;   /* of its recent times */
    int64_t kept_until_ns; /* see prices_drop */
    bool is_collective;
    bool may_wait; /* for a peer, so that only its shortest time is certainly work */
    bool has_outliers;
};

/* If its places are taken, a new shape replaces another, so the table never grows. */
struct prices {
    struct shape shapes[SHAPES];
    uint64_t random;
    struct waits waits;
};

/* What one launch has paid. */
struct bill {
    uint64_t key;
    int64_t prepaid_ns;
    int weight; /* the number of launches that its measurement stands for; 0 if it is not to be timed */
    bool is_first;
    bool lacks_price;
    bool is_collective;
    bool may_wait;
};

/* No key is 0. */
uint64_t prices_key_of_kernel(const void *function, uint64_t blocks, uint64_t threads);
uint64_t prices_key_of_graph(const void *graph);

/* Returns nullptr for a shape that is new or was replaced. */
struct shape *prices_find(struct prices *prices, uint64_t key);
struct shape *prices_add(struct prices *prices, uint64_t key);

/* Has a shape measured again, because its work has changed. It does nothing if that was done recently. */
void prices_drop(struct prices *prices, uint64_t key, int64_t now_ns);

/* `lanes` are the container's streams in recent use. */
struct bill prices_bill(struct prices *prices, const struct shape *shape, int lanes);

/* Learns from a measurement, and returns what must be added to the container's totals. */
struct totals prices_settle(struct prices *prices, const struct bill *bill, struct measurement measurement, int percent);
