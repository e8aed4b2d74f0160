#include "usage/processes.h"

#include "driver/driver.h"
#include "system/sizes.h"

#include <stdlib.h>

/* For each of the two lists. A GPU has no memory for so many contexts. */
enum { MAX_PROCESSES = 1024 };

/* Appends the graphics processes. One that also computes is in both lists, each time with all of its memory. */
static void add_graphics(nvmlDevice_t gpu, struct processes *processes)
{
    const struct processes computing = *processes;
    const nvmlProcessInfo_v1_t *graphics = computing.entries + computing.count;
    unsigned count = MAX_PROCESSES;
    if (nvml()->nvmlDeviceGetGraphicsRunningProcesses(gpu, &count, computing.entries + computing.count) != NVML_SUCCESS)
        return;
    for (unsigned i = 0; i < count; i++)
        if (!processes_has(computing, graphics[i].pid))
            processes->entries[processes->count++] = graphics[i];
}

struct processes processes_list(const char *uuid)
{
    const struct processes failed = {.has_failed = true};
    nvmlDevice_t gpu = nullptr;
    if (driver_find_gpu(uuid, &gpu) != NVML_SUCCESS)
        return failed;
    struct processes processes = {.entries = malloc(sizeof(nvmlProcessInfo_v1_t) * 2 * MAX_PROCESSES), .count = MAX_PROCESSES};
    if (processes.entries == nullptr)
        return failed;
    if (nvml()->nvmlDeviceGetComputeRunningProcesses(gpu, &processes.count, processes.entries) != NVML_SUCCESS) {
        processes_free(processes);
        return failed;
    }
    add_graphics(gpu, &processes);
    for (unsigned i = 0; i < processes.count; i++)
        if (processes.entries[i].usedGpuMemory == (unsigned long long)NVML_VALUE_NOT_AVAILABLE)
            processes.entries[i].usedGpuMemory = 0;
    return processes;
}

void processes_free(struct processes processes)
{
    free(processes.entries);
}

bool processes_has(struct processes processes, unsigned pid)
{
    for (unsigned i = 0; i < processes.count; i++)
        if (processes.entries[i].pid == pid)
            return true;
    return false;
}

uint64_t processes_bytes_of(struct processes processes, unsigned pid)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < processes.count && pid != 0; i++)
        if (processes.entries[i].pid == pid)
            bytes = size_sum(bytes, processes.entries[i].usedGpuMemory);
    return bytes;
}

uint64_t processes_take(struct processes processes, unsigned pid)
{
    uint64_t bytes = processes_bytes_of(processes, pid);
    for (unsigned i = 0; i < processes.count && bytes > 0; i++)
        if (processes.entries[i].pid == pid)
            processes.entries[i].usedGpuMemory = 0;
    return bytes;
}
