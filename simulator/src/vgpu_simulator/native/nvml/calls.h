/* The cost of NVML calls. The readings of processes, memory and utilization take as long as on an H200, also in virtual time.
 * $VGPU_MOCK_NVML_SLOWDOWN multiplies those times by an integer.
 *
 * A process with $VGPU_MOCK_NVML_CALLS appends the name of each call to that file. If a file with the same path and the suffix
 * ".delay" exists, each call first sleeps for the milliseconds in it.
 */
#ifndef VGPU_NVML_CALLS_H
#define VGPU_NVML_CALLS_H

#include <stdint.h>

/* A call begins. It may pass the gate again without naming a GPU. */
void calls_enter(const char *function);

/* A call that names no GPU begins, unless it is the one that this thread has entered. */
void calls_enter_or_continue(const char *function);

/* The time at which a call that begins now has taken as long as the real one. */
uint64_t calls_end_ns(const char *function);

/* Returns at that time. A reading is taken before it, so it can be outdated when the caller gets it. */
void calls_finish(uint64_t end_ns);

#endif
