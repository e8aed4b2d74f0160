/* Like NVIDIA's program, this opens NVML by name and looks up each function in it. */
#include "view.h"

#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

#define CALL(name, first, ...) ((nvmlReturn_t(*)(__typeof__(first), ...))dlsym(nvml, #name))(first __VA_OPT__(,) __VA_ARGS__)
#define SUCCEEDS(name, ...) (CALL(name, __VA_ARGS__) == NVML_SUCCESS)

static void *nvml;

static nvmlReturn_t fail(const char *what, nvmlReturn_t status)
{
    const char *(*describe)(nvmlReturn_t) = dlsym(nvml, "nvmlErrorString");
    printf("%s: %s\n", what, describe(status));
    return status;
}

static struct seen_memory read_memory(nvmlDevice_t device)
{
    nvmlMemory_v2_t memory = {.version = NVML_MEMORY_V2};
    bool is_known = SUCCEEDS(nvmlDeviceGetMemoryInfo_v2, device, &memory);
    return (struct seen_memory){is_known, memory.total >> 20, memory.used >> 20, memory.free >> 20};
}

static void read_mig_device(nvmlDevice_t device, struct seen_mig_device *seen)
{
    char name[2 * TEXT_SIZE] = "";
    CALL(nvmlDeviceGetName, device, name, (unsigned)sizeof name);
    const char *last_space = strrchr(name, ' ');
    snprintf(seen->profile, sizeof seen->profile, "%s", last_space == NULL ? "" : last_space + 1);
    CALL(nvmlDeviceGetUUID, device, seen->uuid, (unsigned)sizeof seen->uuid);
    CALL(nvmlDeviceGetGpuInstanceId, device, &seen->gpu_instance);
    CALL(nvmlDeviceGetComputeInstanceId, device, &seen->compute_instance);
    CALL(nvmlDeviceGetAttributes_v2, device, &seen->attributes);
    seen->memory = read_memory(device);
}

static void read_mig_devices(nvmlDevice_t gpu, struct seen_gpu *seen)
{
    unsigned count = 0;
    nvmlDevice_t device;
    CALL(nvmlDeviceGetMaxMigDeviceCount, gpu, &count);
    for (unsigned index = 0; index < count && seen->mig_count < MAX_MIG_DEVICES; index++)
        if (SUCCEEDS(nvmlDeviceGetMigDeviceHandleByIndex, gpu, index, &device))
            read_mig_device(device, &seen->mig_devices[seen->mig_count++]);
}

/* A process that is in both of NVML's lists has one row. */
static void add_processes(nvmlDevice_t device, const char *function, const char *type, struct seen_gpu *seen)
{
    static nvmlProcessInfo_t listed[MAX_PROCESSES];
    nvmlReturn_t (*list)(nvmlDevice_t, unsigned *, nvmlProcessInfo_t *) = dlsym(nvml, function);
    unsigned count = MAX_PROCESSES;
    if (list(device, &count, listed) != NVML_SUCCESS)
        return;
    for (unsigned i = 0; i < count; i++) {
        unsigned row = 0;
        while (row < seen->process_count && seen->processes[row].pid != listed[i].pid)
            row++;
        if (row == seen->process_count)
            seen->processes[seen->process_count++] = (struct seen_process){listed[i].pid, listed[i].used_gpu_memory >> 20, type};
        else if (strcmp(seen->processes[row].type, type) != 0)
            seen->processes[row].type = "C+G";
    }
}

static void read_processes(nvmlDevice_t gpu, struct seen_gpu *seen)
{
    nvmlDevice_t device = gpu;
    for (unsigned i = 0; i < (seen->is_in_mig_mode ? seen->mig_count : 1); i++) {
        if (seen->is_in_mig_mode && !SUCCEEDS(nvmlDeviceGetHandleByUUID, seen->mig_devices[i].uuid, &device))
            continue;
        add_processes(device, "nvmlDeviceGetComputeRunningProcesses_v3", "C", seen);
        add_processes(device, "nvmlDeviceGetGraphicsRunningProcesses_v3", "G", seen);
    }
}

static nvmlReturn_t read_gpu(unsigned index, struct seen_gpu *seen)
{
    nvmlDevice_t gpu;
    unsigned current = 0, pending;
    nvmlReturn_t status = CALL(nvmlDeviceGetHandleByIndex_v2, index, &gpu);
    status = status ?: CALL(nvmlDeviceGetName, gpu, seen->name, (unsigned)sizeof seen->name);
    status = status ?: CALL(nvmlDeviceGetUUID, gpu, seen->uuid, (unsigned)sizeof seen->uuid);
    if (status != NVML_SUCCESS)
        return fail("Unable to determine the device handle for a GPU", status);
    CALL(nvmlDeviceGetPciInfo_v3, gpu, &seen->pci);
    seen->has_ecc = SUCCEEDS(nvmlDeviceGetEccMode, gpu, &current, &pending);
    seen->has_mig = SUCCEEDS(nvmlDeviceGetMigMode, gpu, &current, &pending);
    seen->is_in_mig_mode = seen->has_mig && current != 0;
    if (seen->is_in_mig_mode) {
        read_mig_devices(gpu, seen);
    } else {
        seen->memory = read_memory(gpu);
        seen->has_utilization = SUCCEEDS(nvmlDeviceGetUtilizationRates, gpu, &seen->utilization);
    }
    read_processes(gpu, seen);
    return NVML_SUCCESS;
}

nvmlReturn_t view_read(struct view *view)
{
    if ((nvml = dlopen("libnvidia-ml.so.1", RTLD_NOW)) == NULL) {
        printf("nvidia-smi cannot load NVML: %s\n", dlerror());
        return NVML_ERROR_LIBRARY_NOT_FOUND;
    }
    nvmlReturn_t status = CALL(nvmlInitWithFlags, 0u);
    status = status ?: CALL(nvmlSystemGetDriverVersion, view->driver_version, (unsigned)sizeof view->driver_version);
    status = status ?: CALL(nvmlSystemGetCudaDriverVersion_v2, &view->cuda_version);
    status = status ?: CALL(nvmlDeviceGetCount_v2, &view->count);
    if (status != NVML_SUCCESS)
        return fail("Failed to initialize NVML", status);
    for (unsigned index = 0; index < view->count && status == NVML_SUCCESS; index++)
        status = read_gpu(index, &view->gpus[index]);
    return status;
}
