/* CUDA and NVML for one H100, whose calls take no time. So a measurement over it shows only the enforcement library's own cost.
 *
 * A kernel's handle is its duration in nanoseconds. Two processes share the GPU through the file descriptor $STUB_GPU_FD, and
 * $STUB_PROCESS is 0 or 1. While both have work, each kernel takes twice as long. Source of the signatures: cuda.h and nvml.h.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { PROCESSES = 2, REMEMBERED_KERNELS = 2048, NVML_NOT_FOUND = 6, CUDA_NOT_FOUND = 500 };
enum { SECOND_NS = 1000000000, QUEUE_NS = 30000000 }; /* the queue bridges the late wake-ups of a busy machine */
static const uint64_t GPU_BYTES = 80ULL << 30;

static struct process {
    _Atomic unsigned pid;
    _Atomic uint64_t busy_until_ns;
    struct { _Atomic uint64_t end_ns, work_ns; } kernels[REMEMBERED_KERNELS];
} *processes, *own;

struct process_info { unsigned pid; uint64_t bytes; };
struct sample { unsigned pid; uint64_t timestamp_us; unsigned sm_percent, memory_percent, encoder_percent, decoder_percent; };

_Thread_local uint64_t stub_process_lists; /* how many this thread has requested from NVML */

static uint64_t read_clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

static int wait_until(uint64_t time_ns)
{
    if (time_ns > read_clock_ns(CLOCK_MONOTONIC))
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){time_ns / SECOND_NS, time_ns % SECOND_NS}, NULL);
    return 0;
}

static uint64_t next_start_ns(void)
{
    uint64_t now_ns = read_clock_ns(CLOCK_MONOTONIC);
    return own->busy_until_ns > now_ns ? own->busy_until_ns : now_ns;
}

__attribute__((constructor)) static void join_gpu(void)
{
    processes = mmap(NULL, PROCESSES * sizeof *own, PROT_READ | PROT_WRITE, MAP_SHARED, atoi(getenv("STUB_GPU_FD")), 0);
    own = &processes[atoi(getenv("STUB_PROCESS"))];
    own->pid = getpid();
}

int cuLaunchKernel(uint64_t work_ns)
{
    static unsigned count;
    if (work_ns == 0)
        return 0;
    const struct process *other = &processes[own == processes];
    /* A process whose queue is not empty will go on, although its last kernel may end before this one starts. */
    uint64_t end_ns = next_start_ns() + work_ns * (other->busy_until_ns > read_clock_ns(CLOCK_MONOTONIC) ? 2 : 1);
    own->kernels[count % REMEMBERED_KERNELS].work_ns = work_ns;
    own->kernels[count++ % REMEMBERED_KERNELS].end_ns = own->busy_until_ns = end_ns;
    return wait_until(end_ns - work_ns - QUEUE_NS);
}

/* The utilization of the last second. A process without a kernel in it has no sample. */
int nvmlDeviceGetProcessUtilization(void *gpu, struct sample *samples, unsigned *count)
{
    uint64_t now_ns = read_clock_ns(CLOCK_MONOTONIC);
    *count = 0;
    for (const struct process *process = processes; process < processes + PROCESSES; process++) {
        uint64_t work_ns = 0;
        for (int i = 0; i < REMEMBERED_KERNELS; i++)
            work_ns += now_ns - process->kernels[i].end_ns < SECOND_NS ? process->kernels[i].work_ns : 0;
        unsigned percent = work_ns < SECOND_NS ? (work_ns * 100 / SECOND_NS ?: 1) : 100;
        if (work_ns > 0)
            samples[(*count)++] = (struct sample){process->pid, read_clock_ns(CLOCK_REALTIME) / 1000, .sm_percent = percent};
    }
    return *count > 0 ? 0 : NVML_NOT_FOUND;
}

static int list_processes(char *entries, size_t entry_bytes, unsigned *count)
{
    stub_process_lists++;
    *count = 0;
    for (int i = 0; i < PROCESSES; i++)
        if (processes[i].pid != 0)
            memcpy(entries + (*count)++ * entry_bytes, &(struct process_info){processes[i].pid, 500 << 20}, 16);
    return 0;
}

int nvmlDeviceGetComputeRunningProcesses(void *gpu, unsigned *count, char *entries) { return list_processes(entries, 16, count); }
int nvmlDeviceGetComputeRunningProcesses_v3(void *gpu, unsigned *count, char *entries) { return list_processes(entries, 24, count); }
int nvmlDeviceGetGraphicsRunningProcesses(void *gpu, unsigned *count) { return stub_process_lists++, *count = 0; }
int nvmlInit_v2(void) { return 0; }
int nvmlInitWithFlags(void) { return 0; }
int nvmlDeviceGetCount_v2(unsigned *count) { return *count = 1, 0; }
int nvmlDeviceGetHandleByIndex_v2(unsigned index, void **gpu) { return *gpu = own, 0; }
int nvmlDeviceGetHandleByUUID(const char *uuid, void **gpu) { return *gpu = own, 0; }
int nvmlDeviceGetIndex(void *gpu, unsigned *index) { return *index = 0; }
int nvmlDeviceGetUUID(void *gpu, char *uuid) { return strcpy(uuid, "GPU-11111111-1111-1111-1111-111111111111"), 0; }

int cuInit(void) { return 0; }
int cuDriverGetVersion(int *version) { return *version = 12040, 0; }
int cuDeviceGetCount(int *count) { return *count = 1, 0; }
int cuDeviceGet(int *device) { return *device = 0; }
int cuCtxGetDevice(int *device) { return *device = 0; }
int cuDeviceGetUuid_v2(char *uuid) { return memset(uuid, 0x11, 16), 0; }
int cuDeviceGetAttribute(int *value, int attribute) { return *value = attribute == 16 ? 132 : attribute == 39 ? 2048 : 1, 0; }
int cuDeviceTotalMem_v2(uint64_t *bytes) { return *bytes = GPU_BYTES, 0; }
int cuMemGetInfo_v2(uint64_t *free, uint64_t *total) { return *free = *total = GPU_BYTES, 0; }
int cuMemAlloc_v2(uint64_t *address) { return *address = 1ULL << 40, 0; }
int cuMemAllocAsync(uint64_t *address) { return *address = 1ULL << 40, 0; }
int cuMemFree_v2(void) { return 0; }
int cuMemFreeAsync(void) { return 0; }
int cuStreamIsCapturing(void *stream, int *status) { return *status = 0; }
int cuStreamSynchronize(void) { return wait_until(own->busy_until_ns); }
int cuEventCreate(uint64_t **event) { return *event = calloc(1, sizeof **event), 0; }
int cuEventRecord(uint64_t *event) { return *event = next_start_ns(), 0; }
int cuEventSynchronize(const uint64_t *event) { return wait_until(*event); }
int cuEventElapsedTime(float *ms, const uint64_t *start, const uint64_t *end) { return *ms = (*end - *start) / 1e6, 0; }

/* It knows only the functions that the program requests. */
int cuGetProcAddress_v2(const char *name, void **function)
{
    static const struct { const char *name; void *function; } known[] = {
        {"cuInit", cuInit}, {"cuLaunchKernel", cuLaunchKernel}, {"cuStreamSynchronize", cuStreamSynchronize},
        {"cuMemAlloc", cuMemAlloc_v2}, {"cuMemFree", cuMemFree_v2}, {"cuMemGetInfo", cuMemGetInfo_v2},
        {"cuMemAllocAsync", cuMemAllocAsync}, {"cuMemFreeAsync", cuMemFreeAsync},
    };
    for (size_t i = 0; i < sizeof known / sizeof *known; i++)
        if (strcmp(name, known[i].name) == 0)
            return *function = known[i].function, 0;
    return CUDA_NOT_FOUND;
}
