#include "container.h"

#include "../nvml/state_mig.h"
#include "abi.h"

#include <dlfcn.h>
#include <sys/syscall.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

bool container_has_mounted_library(void)
{
    Dl_info library;
    struct statx file;
    return dladdr((void *)container_has_mounted_library, &library) != 0 &&
           syscall(SYS_statx, AT_FDCWD, library.dli_fname, 0, 0, &file) == 0 && /* musl has no statx() */
           (file.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

/* Without a kernel driver, an allowed node gives ENXIO and a denied one EPERM. */
bool container_may_open(const char *node)
{
    int fd = open(node, O_RDWR | O_CLOEXEC);
    return fd < 0 ? errno == ENXIO : close(fd) == 0;
}

bool container_state_parse(const char *program, size_t length, struct state *state, char *why, size_t why_size)
{
    const char *end = memrchr(program, '\0', length);
    if (end == NULL || !state_parse(end + 1, length - (size_t)(end + 1 - program), state, why, why_size))
        return false;
    container_hide_denied_gpus(state, "/dev");
    return true;
}

/* What NVIDIA's libraries do with a node of mode 000 is unknown, so $VGPU_MOCK_CLOSED_NODE selects it: by default they skip the
 * GPU, with "list" they list it anyway, and with "fail" cuInit fails. */
static bool lists_closed_gpu(struct state *state)
{
    const char *chosen = getenv("VGPU_MOCK_CLOSED_NODE");
    if (chosen != NULL && strcmp(chosen, "fail") == 0 && state->fault_count < MAX_FAULTS)
        state->faults[state->fault_count++] = (struct fault){.function = "cuInit", .error = CUDA_ERROR_OPERATING_SYSTEM};
    return chosen != NULL && strcmp(chosen, "list") == 0;
}

void container_hide_denied_gpus(struct state *state, const char *dev_dir)
{
    unsigned kept = 0;
    for (unsigned i = 0; i < state->gpu_count; i++) {
        char node[PATH_MAX];
        snprintf(node, sizeof node, "%s/nvidia%llu", dev_dir, (unsigned long long)state->gpus[i].minor);
        if (!container_may_open(node) && !(errno == EACCES && lists_closed_gpu(state)))
            continue;
        state->gpus[kept] = state->gpus[i];
        state->gpus[kept].index = kept;
        kept++;
    }
    state->gpu_count = kept;
}

bool container_may_use_mig(const struct gpu *gpu, const struct mig_device *device)
{
    char node[PATH_MAX];
    const char *dev_dir = getenv("VGPU_MOCK_DEV_DIR");
    unsigned long long minor = instance_capability(gpu, device) + 1 + device->compute_instance;
    snprintf(node, sizeof node, "%s/nvidia-caps/nvidia-cap%llu", dev_dir ?: "/dev", minor);
    return (dev_dir == NULL && !container_has_mounted_library()) || access(node, R_OK) == 0;
}
