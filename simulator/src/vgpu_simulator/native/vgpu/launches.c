/* Enforces the compute limit on launches, and the memory limit on the allocation nodes of graphs.
 *
 * The real library steers by NVML's utilization. This one times each launch with events and sleeps in proportion, which is exact
 * at once. Each process has the whole limit. balance.c has the limit of a share with a higher ceiling.
 */
#include "control.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <time.h>

enum { TIMED_LAUNCHES = 4, CREDIT_NS = 50000000, LIMITED_GRAPHS = 256, MAX_SAMPLES = 1024, SAMPLE_BYTES = 32, POLL_MS = 10 };

/* The last launches of a thread. Each is charged when its place is needed again, so the device stays busy meanwhile. */
static _Thread_local struct timing {
    CUevent start, end;
    int percent; /* 0: not in use */
} timings[TIMED_LAUNCHES];

struct executable {
    CUgraphExec handle;
    size_t allocated_bytes;
    bool is_throttled;
    struct executable *next;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct executable *executables;
static unsigned executable_count;

static bool has_sample(const char *uuid)
{
    uint64_t samples[MAX_SAMPLES][SAMPLE_BYTES / sizeof(uint64_t)];
    unsigned count = MAX_SAMPLES;
    void *gpu;
    return !NVML(nvmlDeviceGetHandleByUUID, uuid, &gpu) && !NVML(nvmlDeviceGetProcessUtilization, gpu, samples, &count, 0ULL);
}

/* The real library's first launch leaves a debt, which it repays only after NVML's first sample. poll() waits in real time. */
static void wait_for_first_sample(const char *uuid)
{
    static _Atomic bool has_launched, is_started;
    while (!is_started && !(is_started = has_sample(uuid)) && has_launched)
        poll(NULL, 0, POLL_MS);
    has_launched = true;
}

static int allowed_percent(void)
{
    CUdevice device;
    if (CUDA(cuCtxGetDevice, &device) != CUDA_SUCCESS)
        return 100;
    struct vgpu_slot slot = cuda_slot(device);
    if (slot.core_limit && has_defect("capture-hangs"))
        wait_for_first_sample(slot.uuid);
    int percent = !slot.core_limit ? 100 : slot.hard_limit ? slot.hard_core : balanced_percent(device, &slot);
    return has_defect("compute-loose") ? percent + (100 - percent) * 6 / 10 : percent;
}

/* Unused time is credited up to CREDIT_NS, so that late wake-ups do not lower the rate. */
static void pay(const struct timing *launch)
{
    static int64_t paid_until_ns;
    struct timespec time;
    float milliseconds;
    if (CUDA(cuEventSynchronize, launch->end) || CUDA(cuEventElapsedTime, &milliseconds, launch->start, launch->end))
        return;
    clock_gettime(CLOCK_MONOTONIC, &time);
    int64_t duration_ns = (int64_t)(milliseconds * 1e6), now_ns = time.tv_sec * 1000000000 + time.tv_nsec;
    int64_t earliest_ns = now_ns - duration_ns - CREDIT_NS;
    pthread_mutex_lock(&lock);
    int64_t until_ns = (paid_until_ns > earliest_ns ? paid_until_ns : earliest_ns) + duration_ns * 100 / launch->percent;
    paid_until_ns = until_ns;
    pthread_mutex_unlock(&lock);
    time = (struct timespec){until_ns / 1000000000, until_ns % 1000000000};
    while (until_ns > now_ns && clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL) == EINTR)
        continue;
}

/* NULL if the launch is not limited. */
static struct timing *begin(CUstream stream)
{
    static _Thread_local unsigned count;
    int percent = allowed_percent();
    if (percent <= 0 || percent >= 100 || is_capturing(stream))
        return NULL;
    struct timing *launch = &timings[count++ % TIMED_LAUNCHES];
    if (launch->percent != 0)
        pay(launch);
    else if (CUDA(cuEventCreate, &launch->start, 0) || CUDA(cuEventCreate, &launch->end, 0))
        return NULL;
    launch->percent = percent;
    CUDA(cuEventRecord, launch->start, stream);
    return launch;
}

static CUresult end(const struct timing *launch, CUstream stream, CUresult result)
{
    if (launch != NULL)
        CUDA(cuEventRecord, launch->end, stream);
    return result;
}

HOOK CUresult cuLaunchKernel(CUfunction function, unsigned gx, unsigned gy, unsigned gz, unsigned bx, unsigned by, unsigned bz,
                             unsigned shared_bytes, CUstream stream, void **parameters, void **extra)
{
    const struct timing *launch = begin(stream);
    return end(launch, stream, CUDA(cuLaunchKernel, function, gx, gy, gz, bx, by, bz, shared_bytes, stream, parameters, extra));
}
HOOK PER_THREAD(cuLaunchKernel, (CUfunction function, unsigned gx, unsigned gy, unsigned gz, unsigned bx, unsigned by, unsigned bz,
                unsigned shared_bytes, CUstream stream, void **parameters, void **extra),
                function, gx, gy, gz, bx, by, bz, shared_bytes, stream, parameters, extra)

HOOK CUresult cuLaunchKernelEx(const CUlaunchConfig *config, CUfunction function, void **parameters, void **extra)
{
    if (config == NULL)
        return CUDA_ERROR_INVALID_VALUE;
    const struct timing *launch = has_defect("compute-ex-unlimited") ? NULL : begin(config->hStream);
    return end(launch, config->hStream, CUDA(cuLaunchKernelEx, config, function, parameters, extra));
}

HOOK CUresult cuLaunchKernelEx_ptsz(const CUlaunchConfig *config, CUfunction function, void **parameters, void **extra)
{
    if (config == NULL)
        return CUDA_ERROR_INVALID_VALUE;
    CUlaunchConfig own = *config;
    own.hStream = own.hStream ?: CU_STREAM_PER_THREAD;
    return cuLaunchKernelEx(&own, function, parameters, extra);
}

/* Free nodes are ignored, so a graph that reuses memory is overestimated. */
static size_t allocated_bytes(CUgraph graph)
{
    size_t count = 0, bytes = 0;
    CUDA(cuGraphGetNodes, graph, NULL, &count);
    CUgraphNode nodes[count + 1];
    CUDA(cuGraphGetNodes, graph, nodes, &count);
    for (size_t i = 0; i < count; i++) {
        CUgraphNodeType type;
        CUDA_MEM_ALLOC_NODE_PARAMS request;
        if (CUDA(cuGraphNodeGetType, nodes[i], &type) == CUDA_SUCCESS && type == CU_GRAPH_NODE_TYPE_MEM_ALLOC &&
            CUDA(cuGraphMemAllocNodeGetParams, nodes[i], &request) == CUDA_SUCCESS)
            bytes += request.bytesize;
    }
    return bytes;
}

HOOK CUresult cuGraphInstantiateWithFlags(CUgraphExec *handle, CUgraph graph, unsigned long long flags)
{
    REQUIRE(CUDA(cuGraphInstantiateWithFlags, handle, graph, flags));
    struct executable *added = malloc(sizeof *added);
    if (added == NULL)
        control_fatal("malloc", "failed");
    *added = (struct executable){.handle = *handle, .allocated_bytes = allocated_bytes(graph)};
    pthread_mutex_lock(&lock);
    added->is_throttled = executable_count++ < LIMITED_GRAPHS || !has_defect("compute-graphs-after-256");
    added->next = executables;
    executables = added;
    pthread_mutex_unlock(&lock);
    return CUDA_SUCCESS;
}

static struct executable **link_to(CUgraphExec handle)
{
    struct executable **link = &executables;
    while (*link != NULL && (*link)->handle != handle)
        link = &(*link)->next;
    return link;
}

HOOK CUresult cuGraphExecDestroy(CUgraphExec handle)
{
    pthread_mutex_lock(&lock);
    struct executable **link = link_to(handle), *found = *link;
    if (found != NULL) {
        *link = found->next;
        executable_count--;
        free(found);
    }
    pthread_mutex_unlock(&lock);
    return CUDA(cuGraphExecDestroy, handle);
}

static CUresult check_graph_memory(size_t bytes)
{
    CUdevice device;
    cuuint64_t reserved = 0, used = 0;
    REQUIRE(CUDA(cuCtxGetDevice, &device));
    CUDA(cuDeviceGetGraphMemAttribute, device, CU_GRAPH_MEM_ATTR_RESERVED_MEM_CURRENT, &reserved);
    CUDA(cuDeviceGetGraphMemAttribute, device, CU_GRAPH_MEM_ATTR_USED_MEM_CURRENT, &used);
    return bytes <= reserved - used ? CUDA_SUCCESS : check_resident(device, bytes - (reserved - used));
}

HOOK CUresult cuGraphLaunch(CUgraphExec handle, CUstream stream)
{
    pthread_mutex_lock(&lock);
    struct executable graph = *(*link_to(handle) ?: &(struct executable){.is_throttled = true});
    pthread_mutex_unlock(&lock);
    if (graph.allocated_bytes > 0 && !has_defect("graph-unlimited"))
        REQUIRE(check_graph_memory(graph.allocated_bytes));
    const struct timing *launch = graph.is_throttled ? begin(stream) : NULL;
    return end(launch, stream, CUDA(cuGraphLaunch, handle, stream));
}
HOOK PER_THREAD(cuGraphLaunch, (CUgraphExec handle, CUstream stream), handle, stream)
