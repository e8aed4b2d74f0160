#include "capabilities.h"

#include "state_mig.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

/* How many of each the kernel's table of minors has room for. */
enum { GPU_INSTANCE_IDS = 15, COMPUTE_INSTANCE_IDS = 8, NAME_SIZE = 64 };

static bool ensure_directory(int root, const char *name)
{
    return mkdirat(root, name, 0755) == 0 ? fchmodat(root, name, 0755, 0) == 0 : errno == EEXIST;
}

static bool ensure_capability(int root, const char *directory, unsigned long long minor)
{
    char file[2 * NAME_SIZE];
    struct stat status;
    snprintf(file, sizeof file, "%s/access", directory);
    if (fstatat(root, file, &status, 0) == 0 && status.st_size > 0)
        return true;
    int fd = ensure_directory(root, directory) ? openat(root, file, O_WRONLY | O_CREAT | O_CLOEXEC, 0644) : -1;
    if (fd < 0)
        return false;
    bool is_written = fchmod(fd, 0644) == 0 && dprintf(fd, "DeviceFileMinor: %llu\nDeviceFileMode: 292\nDeviceFileModify: 1\n", minor) > 0;
    return close(fd) == 0 && is_written;
}

static bool remove_capability(int root, const char *directory)
{
    char file[2 * NAME_SIZE];
    snprintf(file, sizeof file, "%s/access", directory);
    unlinkat(root, file, 0);
    return unlinkat(root, directory, AT_REMOVEDIR) == 0 || errno == ENOENT;
}

static bool update_instance(int root, const struct gpu *gpu, unsigned id)
{
    char directory[NAME_SIZE], inner[NAME_SIZE];
    const struct mig_device *instance = find_gpu_instance(gpu, id);
    snprintf(directory, sizeof directory, "gpu%u/mig/gi%u", (unsigned)gpu->minor, id);
    if (instance == NULL && faccessat(root, directory, F_OK, 0) != 0)
        return true;
    bool is_done = instance == NULL || ensure_capability(root, directory, instance_capability(gpu, instance));
    for (unsigned compute = 0; is_done && compute < COMPUTE_INSTANCE_IDS; compute++) {
        snprintf(inner, sizeof inner, "gpu%u/mig/gi%u/ci%u", (unsigned)gpu->minor, id, compute);
        is_done = find_compute_instance(gpu, id, compute) == NULL
                      ? remove_capability(root, inner)
                      : ensure_capability(root, inner, instance_capability(gpu, instance) + 1 + compute);
    }
    return is_done && (instance != NULL || remove_capability(root, directory));
}

static bool update_gpu(int root, const struct gpu *gpu)
{
    char outer[NAME_SIZE], inner[NAME_SIZE];
    snprintf(outer, sizeof outer, "gpu%u", (unsigned)gpu->minor);
    snprintf(inner, sizeof inner, "gpu%u/mig", (unsigned)gpu->minor);
    bool is_done = ensure_directory(root, outer) && ensure_directory(root, inner);
    for (unsigned id = 0; is_done && id < GPU_INSTANCE_IDS; id++)
        is_done = update_instance(root, gpu, id);
    return is_done;
}

bool capabilities_update(int directory, const struct state *state)
{
    int root = openat(directory, "mock/proc/nvidia/capabilities", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (root < 0)
        return false;
    bool is_done = true;
    for (unsigned i = 0; is_done && i < state->gpu_count; i++)
        is_done = !in_mig_mode(&state->gpus[i]) || update_gpu(root, &state->gpus[i]);
    close(root);
    return is_done;
}
