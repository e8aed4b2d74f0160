/* CUDA and NVML for one H100. CUDA's calls take no time, and NVML's lists of processes as long as on an H200. So a measurement over
 * it shows only what the enforcement library adds.
 *
 * Source of the signatures: cuda.h and nvml.h.
 */
#include <stdint.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { CUDA_NOT_FOUND = 500, POOL_RESERVED = 5 };
static const uint64_t GPU_BYTES = 80ULL << 30, POOL_BYTES = 32 << 20;

struct process_info { unsigned pid; uint64_t bytes; };
struct sample { unsigned pid; uint64_t timestamp_us; unsigned sm_percent, memory_percent, encoder_percent, decoder_percent; };

uint64_t stub_list_ns = 28000; /* the time that a list of compute processes takes */
uint64_t stub_used_bytes = 500 << 20;
enum { GRAPHICS_LIST_NS = 10000 };
static unsigned pid;
static char handle; /* of every object */
static int has_context;

static uint64_t read_clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static int list_processes(struct process_info *entries, unsigned *count, unsigned listed)
{
    uint64_t end_ns = read_clock_ns(CLOCK_MONOTONIC) + (listed > 0 ? stub_list_ns : GRAPHICS_LIST_NS);
    while (read_clock_ns(CLOCK_MONOTONIC) < end_ns)
        continue;
    if (listed > 0)
        *entries = (struct process_info){pid, stub_used_bytes};
    *count = listed;
    return 0;
}

/* A throttle may wait for a first sample. */
int nvmlDeviceGetProcessUtilization(void *gpu, struct sample *samples, unsigned *count)
{
    *samples = (struct sample){pid, read_clock_ns(CLOCK_REALTIME) / 1000, .sm_percent = 1};
    *count = 1;
    return 0;
}

int nvmlDeviceGetComputeRunningProcesses(void *gpu, unsigned *count, void *entries) { return list_processes(entries, count, 1); }
int nvmlDeviceGetComputeRunningProcesses_v3(void *gpu, unsigned *count, void *entries) { return list_processes(entries, count, 1); }
int nvmlDeviceGetGraphicsRunningProcesses(void *gpu, unsigned *count, void *entries) { return list_processes(entries, count, 0); }
int nvmlInit_v2(void) { return 0; }
int nvmlInitWithFlags(void) { return 0; }
int nvmlDeviceGetCount_v2(unsigned *count) { return *count = 1, 0; }
int nvmlDeviceGetHandleByIndex_v2(unsigned index, void **gpu) { return *gpu = &handle, 0; }
int nvmlDeviceGetHandleByUUID(const char *uuid, void **gpu) { return *gpu = &handle, 0; }
int nvmlDeviceGetIndex(void *gpu, unsigned *index) { return *index = 0; }
int nvmlDeviceGetUUID(void *gpu, char *uuid) { return strcpy(uuid, "GPU-11111111-1111-1111-1111-111111111111"), 0; }

int cuInit(void) { return pid = getpid(), 0; }
int cuDriverGetVersion(int *version) { return *version = 12040, 0; }
int cuDeviceGetCount(int *count) { return *count = 1, 0; }
int cuDeviceGet(int *device) { return *device = 0; }
int cuDeviceGetUuid_v2(char *uuid) { return memset(uuid, 0x11, 16), 0; }
int cuDeviceGetAttribute(int *value, int attribute) { return *value = attribute == 16 ? 132 : attribute == 39 ? 2048 : 1, 0; }
int cuDeviceTotalMem_v2(uint64_t *bytes) { return *bytes = GPU_BYTES, 0; }
int cuDevicePrimaryCtxRetain(void **context) { return has_context = 1, *context = &handle, 0; }
int cuDevicePrimaryCtxGetState(int device, unsigned *flags, int *is_active) { return *is_active = has_context, 0; }
int cuCtxSetCurrent(void) { return 0; }
int cuCtxPushCurrent_v2(void) { return 0; }
int cuCtxPopCurrent_v2(void) { return 0; }
int cuCtxGetCurrent(void **context) { return *context = &handle, 0; }
int cuCtxGetDevice(int *device) { return *device = 0; }
int cuCtxGetId(void *context, uint64_t *id) { return *id = 1, 0; }
int cuMemGetInfo_v2(uint64_t *free, uint64_t *total) { return *free = *total = GPU_BYTES, 0; }
int cuMemAlloc_v2(uint64_t *address) { return *address = 1ULL << 40, 0; }
int cuMemAllocAsync(uint64_t *address) { return *address = 1ULL << 41, 0; }
int cuMemFree_v2(void) { return 0; }
int cuMemFreeAsync(void) { return 0; }
int cuDeviceGetMemPool(void **pool) { return *pool = &handle, 0; }
int cuDeviceGetDefaultMemPool(void **pool) { return *pool = &handle, 0; }
int cuMemPoolSetAttribute(void) { return 0; }
int cuMemPoolGetAttribute(void *pool, int attribute, uint64_t *bytes) { return *bytes = attribute == POOL_RESERVED ? POOL_BYTES : 0, 0; }
int cuModuleLoadData(void **module) { return *module = &handle, 0; }
int cuModuleGetFunction(void **function) { return *function = &handle, 0; }
int cuFuncGetName(const char **name) { return *name = "spin", 0; }
int cuFuncGetAttribute(int *value) { return *value = 0; }
int cuLaunchKernel(void) { return 0; }
int cuThreadExchangeStreamCaptureMode(int *mode) { return *mode = 0; }
int cuStreamIsCapturing(void *stream, int *status) { return *status = 0; }
int cuStreamGetCtx(void *stream, void **context) { return *context = &handle, 0; }
int cuStreamSynchronize(void) { return 0; }
int cuEventCreate(void **event) { return *event = &handle, 0; }
int cuEventDestroy_v2(void) { return 0; }
int cuEventRecord(void) { return 0; }
int cuEventQuery(void) { return 0; }
int cuEventSynchronize(void) { return 0; }
int cuEventElapsedTime(float *ms) { return *ms = 0, 0; }

#define KNOWN(name, suffix) {#name, name##suffix}

/* It knows only the functions that the program requests. */
int cuGetProcAddress_v2(const char *name, void **function)
{
    static const struct { const char *name; void *function; } known[] = {
        KNOWN(cuInit, ), KNOWN(cuDevicePrimaryCtxRetain, ), KNOWN(cuCtxSetCurrent, ), KNOWN(cuModuleLoadData, ),
        KNOWN(cuModuleGetFunction, ), KNOWN(cuLaunchKernel, ), KNOWN(cuStreamSynchronize, ), KNOWN(cuMemAlloc, _v2),
        KNOWN(cuMemFree, _v2), KNOWN(cuMemGetInfo, _v2), KNOWN(cuMemAllocAsync, ), KNOWN(cuMemFreeAsync, ),
        KNOWN(cuDeviceGetDefaultMemPool, ), KNOWN(cuMemPoolSetAttribute, ),
    };
    for (size_t i = 0; i < sizeof known / sizeof *known; i++)
        if (strcmp(name, known[i].name) == 0)
            return *function = known[i].function, 0;
    return CUDA_NOT_FOUND;
}
