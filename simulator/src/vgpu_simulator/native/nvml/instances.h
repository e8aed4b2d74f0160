/* What the calls about GPU instances and compute instances share. Their errors are those that nvml.h documents. */
#ifndef VGPU_NVML_INSTANCES_H
#define VGPU_NVML_INSTANCES_H

#include "gate.h"
#include "privileges.h"
#include "source.h"
#include "state_mig.h"
#include "store.h"

#include <string.h>
#include <time.h>

/* gate_mig for a call that needs MIG mode and privileges. `has_arguments`: none of its pointers is NULL. */
static inline nvmlReturn_t gate_privileged(const char *function, struct selector selector, bool has_arguments, struct gpu *gpu,
                                           struct mig_device *mig)
{
    nvmlReturn_t status = gate_mig(function, &selector, gpu, mig);
    if (status != NVML_SUCCESS)
        return status;
    if (!has_arguments)
        return NVML_ERROR_INVALID_ARGUMENT;
    if (!in_mig_mode(gpu))
        return NVML_ERROR_NOT_SUPPORTED;
    return may_configure() ? NVML_SUCCESS : NVML_ERROR_NO_PERMISSION;
}

/* The GPU instance `known` in a later state of its GPU, or NULL if another process has destroyed it. */
static inline const struct mig_device *find_again(const struct gpu *gpu, const struct mig_device *known)
{
    const struct mig_device *found = find_gpu_instance(gpu, known->gpu_instance);
    return found != NULL && found->created_us == known->created_us ? found : NULL;
}

static inline void remove_from(struct mig_device *all, unsigned *count, const struct mig_device *one)
{
    size_t at = (size_t)(one - all);
    memmove(all + at, all + at + 1, (--*count - at) * sizeof *all);
}

static inline uint64_t creation_time_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

#endif
