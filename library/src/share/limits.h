/* The container's limits file. dra-plugin rewrites its slots while the container runs, so read a slot for each decision. */
#pragma once

#include "share/layout.h"

#include <stdint.h>

/* The container's limits on one GPU. */
struct limits {
    int slot;                /* the position in the limits file and in the ledger */
    const char *uuid;        /* as NVML spells it; valid for the life of the process */
    uint64_t memory_bytes;   /* the whole share */
    uint64_t resident_bytes; /* the part that may be on the GPU; less than the whole only if the share is oversubscribed */
    int cores_percent;       /* 1 to 100, where 100 is no limit */
    int ceiling_percent;     /* at least cores_percent, and more with the policy `balance` */
};

static inline bool limits_is_oversubscribed(const struct limits *limits)
{
    return limits->resident_bytes < limits->memory_bytes;
}

/* Returns nullptr if the file is missing or invalid. Its texts may lack a terminator. */
const struct limits_file *limits_file(void);

/* Returns false if the container has no valid share of this GPU. */
bool limits_of_gpu(const char *uuid, struct limits *limits);

/* Returns false unless the container has a valid share of exactly one GPU. */
bool limits_of_only_gpu(struct limits *limits);

/* Whether any GPU has a compute limit. This makes no call, so that every launch can ask. */
bool limits_has_compute_limit(void);
