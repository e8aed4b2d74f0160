/* Keeps a pacer and a lock for each context of the process. */
#pragma once

#include "pacing/pacer.h"

/* Returns the locked pacer of a live context, or nullptr if there is no memory. A pacer is never freed. */
struct pacer *pacers_lock_context(CUcontext context);

void pacers_unlock(struct pacer *pacer);

/* Sleeps without the lock. Returns false if the context has ended meanwhile. The caller may then only unlock the pacer. */
bool pacers_sleep(struct pacer *pacer, int64_t duration_ns);

/* Call this when a context has ended. Its events have ended with it, and the driver may reuse its handle. */
void pacers_forget_context(CUcontext context);

/* Call this before a context ends whose events may outlast it. */
void pacers_release_context(CUcontext context);

/* Call this when the work of a shape has changed. */
void pacers_drop_price(uint64_t key);
