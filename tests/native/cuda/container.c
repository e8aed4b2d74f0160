#include "container.h"

#include <dlfcn.h>
#include <sys/syscall.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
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
    unsigned kept = 0;
    for (unsigned i = 0; i < state->gpu_count; i++) {
        char node[64];
        snprintf(node, sizeof node, "/dev/nvidia%llu", (unsigned long long)state->gpus[i].minor);
        if (!container_may_open(node))
            continue;
        state->gpus[kept] = state->gpus[i];
        state->gpus[kept].index = kept;
        kept++;
    }
    state->gpu_count = kept;
    return true;
}
