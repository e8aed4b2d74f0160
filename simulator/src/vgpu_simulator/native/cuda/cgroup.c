/* Source: Linux, kernel/cgroup/dmem.c; NVIDIA's open kernel modules 615.71.09, memacct.c. */
#include "cgroup.h"

#include "ledger.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FIRST_DRIVER = 615, LINE_BYTES = 1024 };

/* Leaves in `rest` what follows `prefix` in the first line that starts with it. */
static bool read_line(const char *path, const char *prefix, char rest[LINE_BYTES])
{
    char line[LINE_BYTES];
    bool found = false;
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return false;
    while (!found && fgets(line, sizeof line, file) != NULL)
        found = strncasecmp(line, prefix, strlen(prefix)) == 0;
    fclose(file);
    if (found)
        snprintf(rest, LINE_BYTES, "%.*s", (int)strcspn(line + strlen(prefix), "\n"), line + strlen(prefix));
    return found;
}

static void name_region(const struct gpu *gpu, char region[64])
{
    snprintf(region, 64, "nvidia/%04x:%02x:%02x.%x/vidmem ", gpu->bus.domain, gpu->bus.bus, gpu->bus.device, gpu->bus.function);
}

uint64_t cgroup_limit(const char *driver_version, const struct gpu *gpu)
{
    char own[LINE_BYTES] = "", path[PATH_MAX], region[64], value[LINE_BYTES];
    const char *directory = getenv("VGPU_MOCK_CGROUP_DIR");
    if (atoi(driver_version) < FIRST_DRIVER || (gpu->has_mig && gpu->mig_mode == 1))
        return UINT64_MAX;
    if (directory == NULL && !read_line("/proc/self/cgroup", "0::", own))
        return UINT64_MAX;
    snprintf(path, sizeof path, "%s%s/dmem.max", directory ?: "/sys/fs/cgroup", own);
    name_region(gpu, region);
    return read_line(path, region, value) && strcmp(value, "max") != 0 ? strtoull(value, NULL, 10) : UINT64_MAX;
}

uint64_t cgroup_usage(const struct gpu *gpu)
{
    char own[LINE_BYTES] = "";
    uint64_t bytes = 0;
    struct gpu held = {.minor = gpu->minor}; /* without the processes of the state file, which are neighbours */
    ledger_add_to(&held);
    read_line("/proc/self/cgroup", "0::", own);
    for (unsigned i = 0; i < held.process_count; i++) {
        char path[64], other[LINE_BYTES] = "";
        snprintf(path, sizeof path, "/proc/%u/cgroup", held.processes[i].pid);
        read_line(path, "0::", other);
        bytes += strcmp(own, other) == 0 ? held.processes[i].used_gpu_memory : 0;
    }
    return bytes;
}

void cgroup_publish(const struct gpu *gpu)
{
    char path[PATH_MAX], region[64];
    const char *directory = getenv("VGPU_MOCK_CGROUP_DIR");
    if (directory == NULL)
        return;
    snprintf(path, sizeof path, "%s/dmem.current", directory);
    name_region(gpu, region);
    FILE *file = fopen(path, "we");
    if (file == NULL)
        return;
    fprintf(file, "%s%llu\n", region, (unsigned long long)cgroup_usage(gpu));
    fclose(file);
}
