/* The cost of NVML calls. A process with $VGPU_MOCK_NVML_CALLS appends the name of each call to that file. If a file with the same
 * path and the suffix ".delay" exists, each call first sleeps for the milliseconds in it.
 */
#ifndef VGPU_NVML_CALLS_H
#define VGPU_NVML_CALLS_H

/* A call begins. It may pass the gate again without naming a GPU. */
void calls_enter(const char *function);

/* A call that names no GPU begins, unless it is the one that this thread has entered. */
void calls_enter_or_continue(const char *function);

#endif
