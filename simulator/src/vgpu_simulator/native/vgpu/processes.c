/* Decides which of a GPU's processes count against this container. Source of the rules: vgpu-manager library/src/cuda_hook.c. */
#include "control.h"

#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>

enum { MODE_HOST = 0, MODE_CGROUP_V1 = 1, MODE_CGROUP_V2 = 2, MODE_OWN_PIDS = 100, LINE_BYTES = 1024 };

static bool is_registered(unsigned pid)
{
    static const char path[] = MANAGER_DIR "/config/pids.config";
    unsigned listed, count = 0;
    bool found = false;
    FILE *file = fopen(path, "re");
    if (file != NULL) {
        flock(fileno(file), LOCK_SH);
        for (; fscanf(file, "%u", &listed) == 1; count++)
            found |= listed == pid;
        fclose(file);
    }
    if (count == 0)
        control_fatal(path, "no process is registered");
    return found;
}

/* Leaves in `line` the first line of the file that contains `text`. */
static bool find_line(const char *path, const char *text, char line[LINE_BYTES])
{
    bool found = false;
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return false;
    while (!found && fgets(line, LINE_BYTES, file) != NULL)
        found = strstr(line, text) != NULL;
    fclose(file);
    return found;
}

/* Builds up to August 2026 compare a v2 cgroup with "/" instead. Source of the later rule: library/include/cgroup_match.h. */
static bool is_in_own_cgroup(int mode, unsigned pid)
{
    char path[sizeof MANAGER_DIR + 64], own[LINE_BYTES], line[LINE_BYTES];
    snprintf(path, sizeof path, "%s/.host_proc/%u/cgroup", MANAGER_DIR, pid);
    if (mode & MODE_CGROUP_V2)
        return find_line("/proc/self/cgroup", "0::", own) && find_line(path, own, line);
    return (mode & MODE_CGROUP_V1) && find_line("/proc/self/cgroup", ":memory:", own) && find_line(path, own, line);
}

static bool is_local_gpu_process(unsigned pid)
{
    char path[64], line[LINE_BYTES];
    struct stat own, other;
    snprintf(path, sizeof path, "/proc/%u/ns/mnt", pid);
    if (stat("/proc/self/ns/mnt", &own) != 0 || stat(path, &other) != 0 || own.st_ino != other.st_ino)
        return false;
    snprintf(path, sizeof path, "/proc/%u/maps", pid);
    return find_line(path, "nvidia", line);
}

bool is_own_process(int mode, unsigned pid)
{
    if (mode == MODE_HOST)
        return true;
    if ((mode & VGPU_MODE_CLIENT) == VGPU_MODE_CLIENT ? is_registered(pid) : is_in_own_cgroup(mode, pid))
        return true;
    return (mode & MODE_OWN_PIDS) == MODE_OWN_PIDS && is_local_gpu_process(pid);
}
