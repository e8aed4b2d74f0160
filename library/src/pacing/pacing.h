/* The compute limit. docs/dev/pacing.md has the reasons. These are its invariants, each with the file that keeps it:
 *
 * 1. Only measured time is charged: by events at once, and corrected by NVML later. A prediction never is (runs.c, meter.c).
 * 2. A moment is charged once, however many streams, threads and processes of the container work in it (account.c).
 * 3. A thread pauses only while the debt exceeds FREE_DEBT_NS. With 1 and 2, a program below its limit never pauses (steps.c).
 * 4. Debt ends only by time passing, or where account.h says that it is forgiven. So a program above its limit gets its
 * percentage.
 * 5. A prediction decides only where events go, and how much may be queued. A wrong one leaves the GPU with work (lanes.c).
 * 6. Every wait is bounded. No lock is held during a wait, a launch, a query of NVML or the recording of an event (pacing.c).
 */
#pragma once

#include "pacing/lanes.h"

/* Pauses if the container is over its limit, and times the launch. It never fails: the program's own call reports errors. */
void pacing_begin(struct launch *launch);

/* Returns `result`, which is that of the driver's launch. */
CUresult pacing_end(const struct launch *launch, CUresult result);

/* Call this before a stream gets something that takes time, but is no kernel. */
void pacing_close_run(CUstream stream);

/* Call this before the program records an event. It pauses if the event begins a step, as threads.h explains. */
void pacing_begin_event(CUstream stream);
