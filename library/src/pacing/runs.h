/* Times a run, which is some consecutive launches of one thread in one stream, with two events. Nothing here waits for the GPU.
 */
#pragma once

#include "driver/pacing_types.h"
#include "pacing/times.h"

#include <stdatomic.h>

enum run_state { RUN_OPEN, RUN_CLOSED, RUN_FAILED };

/* Only the launching thread touches the events and times of an open run. Runs are reused, and their events end with the context.
 */
struct run {
    _Atomic enum run_state state;
    CUevent start;
    CUevent end;
    int64_t opened_ns;
    int64_t closed_ns;
    int64_t started_ns; /* on the GPU; known once it is read */
    int64_t used_ns;    /* the time of its last launch */

    unsigned launches;
    unsigned shape; /* of the last */
    int64_t predicted_ns;
    bool is_collective;
    bool is_late; /* it was closed long after its last launch, so the GPU may have been idle since */
    struct run *next;
};

/* The last event that was read, and its time on the host's clock. It puts all streams of a context on that clock. */
struct anchor {
    CUevent event;
    int64_t time_ns;
};

/* Call this under the pacer's lock. Returns false after an error. */
bool run_ensure_events(struct run *run, CUcontext context);

/* Hold no lock for these two: recording blocks while the stream's queue is full. */
void run_open(struct run *run, CUstream stream);
void run_close(struct run *run, CUstream stream);

/* Finds the time in which the stream was certainly busy with the run, which may be empty. Returns CUDA_ERROR_NOT_READY until the
 * run has ended, and another error if it has no time. Call it in the relaxed capture mode. */
CUresult run_read(struct run *run, struct anchor *anchor, struct interval *busy);
