/* Arithmetic on sizes. It saturates, so an absurd size is too large for any share instead of small. */
#pragma once

#include <stdckdint.h>
#include <stdint.h>

#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)

static inline uint64_t size_sum(uint64_t a, uint64_t b)
{
    return a > UINT64_MAX - b ? UINT64_MAX : a + b;
}

static inline uint64_t size_product(uint64_t a, uint64_t b)
{
    uint64_t product = 0;
    return ckd_mul(&product, a, b) ? UINT64_MAX : product;
}

/* Returns what is left of `total`, or 0. */
static inline uint64_t size_left(uint64_t total, uint64_t used)
{
    return total > used ? total - used : 0;
}

static inline uint64_t size_round_up(uint64_t bytes, uint64_t unit)
{
    return bytes % unit == 0 ? bytes : size_sum(bytes, unit - bytes % unit);
}

static inline uint64_t size_min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t size_max(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}
