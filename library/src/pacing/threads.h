/* What the calling thread has done since it last waited for the GPU. This file makes no call of the driver.
 *
 * A program times kernels between two events, and a pause between them would look like a slow kernel. So a thread whose step
 * begins with an event pauses before that event, and not at the launches that follow any event.
 */
#pragma once

enum action { LAUNCHES, RECORDS_EVENT, WAITS, ACTIONS };

/* Returns true if the action is an event that begins a step. */
bool thread_note(enum action action);

/* Returns how often it has waited. */
unsigned thread_synchronizations(void);

/* Whether it has recorded an event in this step. */
bool thread_may_be_timing(void);
