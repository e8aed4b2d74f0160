/* Enforces the memory limit on CUDA and NVML calls, whether a program links to them or looks them up with dlsym.
 *
 * Not modelled: compute limits, managed memory for oversold shares, the lock between processes, cuGetProcAddress.
 * Source of the behaviour: vgpu-manager library/src/cuda_hook.c, nvml_hook.c, loader.c.
 */
#include "control.h"

#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

/* Protected: this file's own references must not bind to a driver function of the same name. */
#define HOOK __attribute__((visibility("protected")))
#define CUDA(name, ...) ((int (*)())driver_function("libcuda.so", #name))(__VA_ARGS__)
#define NVML(name, ...) ((int (*)())driver_function("libnvidia-ml.so", #name))(__VA_ARGS__)

enum { OUT_OF_MEMORY = 2, MAX_PROCESSES = 1024, UUID_BYTES = 96 };

struct process {
    unsigned pid;
    uint64_t used;
    unsigned gpu_instance, compute_instance;
};

struct memory {
    uint64_t total, free, used;
};

struct memory_v2 {
    unsigned version;
    uint64_t total, reserved, free, used;
};

static void *loader_dlsym(void *handle, const char *name)
{
    static void *(*next)(void *, const char *);
    if (next == NULL)
        next = dlvsym(RTLD_NEXT, "dlsym", "GLIBC_2.34");
    return next(handle, name);
}

/* The real library opens the file with the version in /proc/driver/nvidia/version, which test machines lack. */
static void *driver_function(const char *stem, const char *name)
{
    const char *versions[] = {control_limits()->driver_version, "1"};
    void *library = NULL;
    for (unsigned i = 0; i < 2 && library == NULL; i++) {
        char file[64];
        snprintf(file, sizeof file, "%s.%s", stem, versions[i]);
        library = dlopen(file, RTLD_NOW);
    }
    void *function = library == NULL ? NULL : loader_dlsym(library, name);
    if (function == NULL)
        control_fatal(name, "not found in the driver");
    return function;
}

/* If the sequence counter stays odd, the real library warns and uses the slot as it is. */
static struct vgpu_slot read_slot(unsigned index)
{
    struct vgpu_slot slot;
    if (!limits_slot(control_limits(), index, &slot))
        fprintf(stderr, "vgpu-control: warning: the seqlock of slot %u is still held\n", index);
#ifdef ENFORCE_ONLY_IN_PROBE /* a defect that only a test in a pod can find: dra-plugin's probe has no pod */
    slot.memory_limit = control_limits()->pod_uid[0] == '\0';
#endif
    return slot;
}

/* A process looks up each GPU's slot once. After that it uses whatever the slot holds, so a zeroed slot is no limit. */
static bool find_slot(const char *uuid, struct vgpu_slot *slot)
{
    static char known[VGPU_SLOTS][sizeof slot->uuid];
    for (unsigned i = 0; i < VGPU_SLOTS; i++) {
        *slot = read_slot(i);
        if (slot->activate && known[i][0] == '\0' && strcmp(slot->uuid, uuid) == 0)
            memcpy(known[i], slot->uuid, sizeof known[i]);
        if (strcmp(known[i], uuid) == 0)
            return true;
    }
    return false;
}

static struct vgpu_slot cuda_slot(int device)
{
    unsigned char raw[16] = {0};
    char uuid[UUID_BYTES] = "GPU";
    struct vgpu_slot slot;
    CUDA(cuDeviceGetUuid_v2, raw, device);
    for (unsigned i = 0; i < sizeof raw; i++)
        sprintf(uuid + strlen(uuid), i == 0 || i == 4 || i == 6 || i == 8 || i == 10 ? "-%02x" : "%02x", raw[i]);
    if (!find_slot(uuid, &slot))
        control_fatal(uuid, "the limits file has no slot for this GPU");
    return slot;
}

/* What the container's processes leave of `total` bytes. If NVML fails they count as zero, as in the real library. */
static uint64_t remaining(const struct vgpu_slot *slot, uint64_t total)
{
    struct process processes[MAX_PROCESSES];
    unsigned count = MAX_PROCESSES;
    void *gpu;
    if (NVML(nvmlDeviceGetHandleByUUID, slot->uuid, &gpu) || NVML(nvmlDeviceGetComputeRunningProcesses_v3, gpu, &count, processes))
        return total;
    for (unsigned i = 0; i < count; i++)
        if (is_own_process(control_limits()->compatibility_mode, processes[i].pid))
            total -= processes[i].used < total ? processes[i].used : total;
    return total;
}

static uint64_t shown_total(struct vgpu_slot slot, uint64_t physical)
{
    return slot.memory_limit && (slot.memory_oversold || slot.total_memory < physical) ? slot.total_memory : physical;
}

HOOK int cuInit(unsigned flags)
{
    int count = 0, device, result = CUDA(cuInit, flags);
    if (result != 0)
        return result;
    if (NVML(nvmlInitWithFlags, 0) != 0)
        control_fatal("nvmlInitWithFlags", "failed");
    CUDA(cuDeviceGetCount, &count);
    for (int i = 0; i < count && CUDA(cuDeviceGet, &device, i) == 0; i++)
        cuda_slot(device);
    return 0;
}

HOOK int cuDeviceTotalMem_v2(size_t *total, int device)
{
    int result = CUDA(cuDeviceTotalMem_v2, total, device);
    if (result == 0)
        *total = shown_total(cuda_slot(device), *total);
    return result;
}

HOOK int cuMemGetInfo_v2(size_t *available, size_t *total)
{
    int device, result = CUDA(cuCtxGetDevice, &device);
    if (result != 0 || (result = CUDA(cuMemGetInfo_v2, available, total)) != 0)
        return result;
    struct vgpu_slot slot = cuda_slot(device);
    *total = shown_total(slot, *total);
    if (slot.memory_limit)
        *available = remaining(&slot, *total);
    return 0;
}

HOOK int cuMemAlloc_v2(uint64_t *pointer, size_t bytes)
{
    int device, result = CUDA(cuCtxGetDevice, &device);
    if (result != 0)
        return result;
    struct vgpu_slot slot = cuda_slot(device);
    if (slot.memory_limit && bytes > remaining(&slot, slot.total_memory))
        return OUT_OF_MEMORY;
    return CUDA(cuMemAlloc_v2, pointer, bytes);
}

static void show_share(void *gpu, uint64_t *total, uint64_t *available, uint64_t *used)
{
    char uuid[UUID_BYTES];
    struct vgpu_slot slot;
    if (NVML(nvmlDeviceGetUUID, gpu, uuid, UUID_BYTES) != 0 || !find_slot(uuid, &slot) || !slot.memory_limit)
        return;
    *total = slot.total_memory;
    *available = remaining(&slot, *total);
    *used = *total - *available;
}

HOOK int nvmlDeviceGetMemoryInfo(void *gpu, struct memory *memory)
{
    int result = NVML(nvmlDeviceGetMemoryInfo, gpu, memory);
    if (result == 0)
        show_share(gpu, &memory->total, &memory->free, &memory->used);
    return result;
}

HOOK int nvmlDeviceGetMemoryInfo_v2(void *gpu, struct memory_v2 *memory)
{
    int result = NVML(nvmlDeviceGetMemoryInfo_v2, gpu, memory);
    if (result == 0)
        show_share(gpu, &memory->total, &memory->free, &memory->used);
    return result;
}

HOOK void *dlsym(void *handle, const char *name)
{
    static const struct {
        const char *name;
        void *function;
    } hooks[] = {
        {"cuInit", cuInit},
        {"cuDeviceTotalMem", cuDeviceTotalMem_v2},
        {"cuDeviceTotalMem_v2", cuDeviceTotalMem_v2},
        {"cuMemGetInfo", cuMemGetInfo_v2},
        {"cuMemGetInfo_v2", cuMemGetInfo_v2},
        {"cuMemAlloc", cuMemAlloc_v2},
        {"cuMemAlloc_v2", cuMemAlloc_v2},
        {"nvmlDeviceGetMemoryInfo", nvmlDeviceGetMemoryInfo},
        {"nvmlDeviceGetMemoryInfo_v2", nvmlDeviceGetMemoryInfo_v2},
    };
    for (unsigned i = 0; i < sizeof hooks / sizeof *hooks; i++)
        if (strcmp(name, hooks[i].name) == 0)
            return hooks[i].function;
    return loader_dlsym(handle, name);
}
