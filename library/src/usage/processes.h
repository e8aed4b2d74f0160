/* NVML's list of the processes on a GPU, with their memory. */
#pragma once

#include "driver/nvml_types.h"

#include <stdint.h>

struct processes {
    nvmlProcessInfo_v1_t *entries;
    unsigned count;
    bool has_failed; /* the list is then empty */
};

/* This is slow: the driver takes its global lock, and walks the objects of all its clients. */
struct processes processes_list(const char *uuid);
void processes_free(struct processes processes);

bool processes_has(struct processes processes, unsigned pid);

/* The PID 0 stands for an unknown one, and has no memory. */
uint64_t processes_bytes_of(struct processes processes, unsigned pid);

/* Returns the memory of a process and erases it, so that it is counted once. */
uint64_t processes_take(struct processes processes, unsigned pid);
