/* The size of a context, which no query tells. The container's first one is measured, so that the others can be reserved. */
#pragma once

#include "share/share.h"

/* Returns the least size that a context of the container has had on this GPU, or 0 if none was measured. */
uint64_t context_size(const struct share *share);

/* Call these around the creation of a context. While the container's first one is being created, the others wait for its size. */
void context_size_await(const struct share *share);
void context_size_end(const struct share *share);

/* Call this when the process's only context on the GPU is new and current. */
void context_size_measure(const struct share *share, CUcontext context);
