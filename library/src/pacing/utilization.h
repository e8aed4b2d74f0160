/* Reads from NVML how much the container and its neighbors have computed on a GPU. */
#pragma once

#include "pacing/times.h"

/* A smaller part of the GPU's time that belongs to no process may come from rounding. */
#define LEAST_HIDDEN 0.1

/* Their number is unknown. Too few would take work from the program. */
enum { HIDDEN_NEIGHBORS = 3 };

struct utilization {
    bool is_known;
    unsigned samples;
    struct interval span; /* of the samples; empty if there is no new one */
    double busy;          /* the part of it in which the GPU ran any kernel */
    double own;
    int neighbors; /* the processes of other containers that have computed */
};

/* Returns the means of the samples after `since_ns`, or of the latest ones if NVML no longer has them all. */
struct utilization utilization_read(const char *uuid, int64_t since_ns, int64_t now_ns);
