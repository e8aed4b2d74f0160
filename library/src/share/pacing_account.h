/* What the processes of a container share for the compute limit of one GPU. It is part of the ledger, and starts as zeros. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

enum { TICK_WORDS = 4096, METER_WORDS = 13 };

/* Only pacing/account.c reads and writes it. */
struct account {
    _Atomic int64_t paid_until_ns;
    _Atomic int64_t exempt_until_ns; /* NVML's samples up to this time include work that is free */
    _Atomic int64_t read_at_ns;      /* when a process has last asked NVML */

    /* Since then. */
    _Atomic int64_t timed_ns;
    _Atomic int64_t waived_ns; /* that of collectives */
    _Atomic int64_t unseen_ns; /* the time in which kernels may have run that the events miss */
    _Atomic int64_t lapsed_ns; /* the time in which there was no debt to pay */

    _Atomic double meter[METER_WORDS]; /* a struct meter */
    _Atomic uint64_t ticks[TICK_WORDS];
};
