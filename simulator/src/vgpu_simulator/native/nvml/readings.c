/* What a GPU is doing: memory, processes, errors. */
#include "gate.h"

#include "../cuda/cgroup.h"
#include "../cuda/ledger.h"
#include "calls.h"
#include "privileges.h"
#include "state_mig.h"

#include <stdlib.h>
#include <string.h>

/* Memory and processes are told of a GPU and of a MIG device. */
static nvmlReturn_t gate_either(const char *function, nvmlDevice_t device, const void *result, struct gpu *gpu, struct mig_device *mig)
{
    uint64_t end_ns = calls_end_ns(function);
    nvmlReturn_t status = gate_mig(function, &(struct selector){.by = BY_EITHER_HANDLE, .handle = device}, gpu, mig);
    if (status == NVML_SUCCESS && mig->uuid[0] == '\0' && in_mig_mode(gpu) && !may_monitor())
        return NVML_ERROR_NO_PERMISSION;
    if (status == NVML_SUCCESS) {
        ledger_add_to(gpu);
        ledger_add_managed_to(gpu);
    }
    calls_finish(end_ns);
    return status == NVML_SUCCESS && result == NULL ? NVML_ERROR_INVALID_ARGUMENT : status;
}

static bool is_on(const nvmlProcessInfo_t *process, const struct mig_device *mig)
{
    return mig->uuid[0] == '\0' ||
           (process->gpu_instance_id == mig->gpu_instance && process->compute_instance_id == mig->compute_instance);
}

/* What a MIG device uses is what its processes have. */
static nvmlMemory_v2_t memory_of(const struct gpu *gpu, const struct mig_device *mig)
{
    nvmlMemory_v2_t memory = {.total = gpu->memory_mib << 20, .reserved = gpu->reserved_mib << 20, .used = gpu->used_mib << 20};
    if (mig->uuid[0] != '\0') {
        memory = (nvmlMemory_v2_t){.total = mig->profile.memory_mib << 20};
        for (unsigned i = 0; i < gpu->process_count; i++)
            memory.used += is_on(&gpu->processes[i], mig) ? gpu->processes[i].used_gpu_memory : 0;
    }
    if (memory.used > memory.total - memory.reserved) /* a GPU's unlisted memory is taken without a check */
        memory.used = memory.total - memory.reserved;
    memory.free = memory.total - memory.reserved - memory.used;
    return memory;
}

EXPORT nvmlReturn_t nvmlDeviceGetMemoryInfo(nvmlDevice_t device, nvmlMemory_t *memory)
{
    struct gpu gpu;
    struct mig_device mig;
    nvmlReturn_t status = gate_either(__func__, device, memory, &gpu, &mig);
    if (status != NVML_SUCCESS)
        return status;
    if (!gpu.has_memory)
        return NVML_ERROR_NOT_SUPPORTED;
    /* This version of the call knows no reserve and counts it as used. */
    nvmlMemory_v2_t known = memory_of(&gpu, &mig);
    *memory = (nvmlMemory_t){.total = known.total, .free = known.free, .used = known.used + known.reserved};
    return NVML_SUCCESS;
}

static nvmlReturn_t copy_driver_version(const struct state *state, void *version)
{
    return put_text(state->driver_version, version, TEXT_SIZE);
}

/* From driver R615 on, a process whose cgroup limits GPU memory sees that limit and the cgroup's usage. */
static void show_cgroup_limit(const char *function, const struct gpu *gpu, nvmlMemory_v2_t *memory)
{
    char version[TEXT_SIZE] = "";
    gate_locked(function, copy_driver_version, version);
    uint64_t limit = cgroup_limit(version, gpu);
    if (limit >= memory->total)
        return;
    uint64_t used = cgroup_usage(gpu);
    *memory = (nvmlMemory_v2_t){.total = limit, .used = used, .free = used < limit ? limit - used : 0};
}

EXPORT nvmlReturn_t nvmlDeviceGetMemoryInfo_v2(nvmlDevice_t device, nvmlMemory_v2_t *memory)
{
    struct gpu gpu;
    struct mig_device mig;
    nvmlReturn_t status = gate_either(__func__, device, memory, &gpu, &mig);
    if (status != NVML_SUCCESS)
        return status;
    if (memory->version != NVML_MEMORY_V2)
        return NVML_ERROR_ARGUMENT_VERSION_MISMATCH;
    if (!gpu.has_memory)
        return NVML_ERROR_NOT_SUPPORTED;
    *memory = memory_of(&gpu, &mig);
    show_cgroup_limit(__func__, &gpu, memory);
    memory->version = NVML_MEMORY_V2;
    return NVML_SUCCESS;
}

/* BAR1 is as large as the memory, and nothing is mapped into it. nvitop cannot show a MIG device without this call. */
EXPORT nvmlReturn_t nvmlDeviceGetBAR1MemoryInfo(nvmlDevice_t device, nvmlBAR1Memory_t *memory)
{
    struct gpu gpu;
    struct mig_device mig;
    nvmlReturn_t status = gate_either(__func__, device, memory, &gpu, &mig);
    if (status != NVML_SUCCESS)
        return status;
    if (!gpu.has_memory)
        return NVML_ERROR_NOT_SUPPORTED;
    unsigned long long total = memory_of(&gpu, &mig).total;
    *memory = (nvmlBAR1Memory_t){.total = total, .free = total};
    return NVML_SUCCESS;
}

/* As NVML does it: a list that does not fit answers its size and INSUFFICIENT_SIZE, an empty one always fits. */
static nvmlReturn_t list_processes(const char *function, enum process_type type, nvmlDevice_t device, unsigned *count,
                                   nvmlProcessInfo_t *processes)
{
    struct gpu gpu;
    struct mig_device mig;
    nvmlReturn_t status = gate_either(function, device, count, &gpu, &mig);
    if (status != NVML_SUCCESS)
        return status;
    unsigned found = 0;
    for (unsigned i = 0; i < gpu.process_count; i++)
        if (is_on(&gpu.processes[i], &mig) && (gpu.process_types[i] == type || gpu.process_types[i] == COMPUTE_AND_GRAPHICS))
            gpu.processes[found++] = gpu.processes[i];
    /* The proprietary modules report PIDs of the host. This variable gives a test such PIDs without a PID namespace. */
    for (unsigned i = 0; i < found; i++)
        gpu.processes[i].pid += (unsigned)atoi(getenv("VGPU_MOCK_PID_OFFSET") ?: "0");
    unsigned room = *count;
    *count = found;
    if (room < found)
        return NVML_ERROR_INSUFFICIENT_SIZE;
    if (found > 0 && processes == NULL)
        return NVML_ERROR_INVALID_ARGUMENT;
    if (found > 0)
        memcpy(processes, gpu.processes, found * sizeof *processes);
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetComputeRunningProcesses_v3(nvmlDevice_t device, unsigned *count, nvmlProcessInfo_t *processes)
{
    return list_processes(__func__, COMPUTE, device, count, processes);
}

EXPORT nvmlReturn_t nvmlDeviceGetGraphicsRunningProcesses_v3(nvmlDevice_t device, unsigned *count, nvmlProcessInfo_t *processes)
{
    return list_processes(__func__, GRAPHICS, device, count, processes);
}

/* The enforcement library calls the first version of both lists, whose entries have no MIG instance. */
struct process_v1 {
    unsigned pid;
    unsigned long long used_gpu_memory;
};

static nvmlReturn_t list_v1(nvmlReturn_t list(nvmlDevice_t, unsigned *, nvmlProcessInfo_t *), nvmlDevice_t device, unsigned *count,
                            struct process_v1 *processes)
{
    nvmlProcessInfo_t found[MAX_PROCESSES];
    nvmlReturn_t status = list(device, count, processes == NULL ? NULL : found);
    for (unsigned i = 0; status == NVML_SUCCESS && i < *count; i++)
        processes[i] = (struct process_v1){found[i].pid, found[i].used_gpu_memory};
    return status;
}

EXPORT nvmlReturn_t nvmlDeviceGetComputeRunningProcesses(nvmlDevice_t device, unsigned *count, struct process_v1 *processes)
{
    return list_v1(nvmlDeviceGetComputeRunningProcesses_v3, device, count, processes);
}

EXPORT nvmlReturn_t nvmlDeviceGetGraphicsRunningProcesses(nvmlDevice_t device, unsigned *count, struct process_v1 *processes)
{
    return list_v1(nvmlDeviceGetGraphicsRunningProcesses_v3, device, count, processes);
}

EXPORT nvmlReturn_t nvmlDeviceGetEccMode(nvmlDevice_t device, unsigned *current, unsigned *pending)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, current, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (pending == NULL)
        return NVML_ERROR_INVALID_ARGUMENT;
    if (!gpu.has_ecc)
        return NVML_ERROR_NOT_SUPPORTED;
    *current = *pending = 1;
    return NVML_SUCCESS;
}

/* The volatile and the aggregate counter (0 and 1) are the same number here. */
EXPORT nvmlReturn_t nvmlDeviceGetTotalEccErrors(nvmlDevice_t device, unsigned error_type, unsigned counter_type,
                                                unsigned long long *count)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, count, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (error_type > 1 || counter_type > 1)
        return NVML_ERROR_INVALID_ARGUMENT;
    if (!gpu.has_ecc)
        return NVML_ERROR_NOT_SUPPORTED;
    *count = error_type == 0 ? gpu.ecc_corrected : gpu.ecc_uncorrected;
    return NVML_SUCCESS;
}

/* Only sensor 0, the GPU itself, exists. */
EXPORT nvmlReturn_t nvmlDeviceGetTemperature(nvmlDevice_t device, unsigned sensor, unsigned *celsius)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, celsius, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (sensor != 0)
        return NVML_ERROR_INVALID_ARGUMENT;
    *celsius = (unsigned)gpu.temperature_c;
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetTemperatureV(nvmlDevice_t device, nvmlTemperature_t *temperature)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, temperature, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (temperature->version != NVML_TEMPERATURE_V1)
        return NVML_ERROR_ARGUMENT_VERSION_MISMATCH;
    if (temperature->sensor != 0)
        return NVML_ERROR_INVALID_ARGUMENT;
    temperature->celsius = (int)gpu.temperature_c;
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetPowerUsage(nvmlDevice_t device, unsigned *milliwatts)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, milliwatts, &gpu);
    if (status == NVML_SUCCESS)
        *milliwatts = (unsigned)gpu.power_mw;
    return status;
}

EXPORT nvmlReturn_t nvmlDeviceGetPersistenceMode(nvmlDevice_t device, unsigned *mode)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(__func__, device, mode, &gpu);
    if (status == NVML_SUCCESS)
        *mode = 1;
    return status;
}
