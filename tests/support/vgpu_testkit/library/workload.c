/* A CUDA program that repeats one step on a shared virtual clock, and prints the time at which each step has ended.
 *
 * Its arguments are NAME=VALUE, for the fields of `Workload` in workloads.py. It is not Python, because it launches millions of times.
 */
#include "cuda/abi.h"
#include "driver/virtual_time.h"

#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#pragma weak virtual_time_join
#pragma weak virtual_time_leave

enum { MAX_STREAMS = 64, LAUNCH_NS = 2000, ROUND_NS = 2, COPY_BYTES = 1 << 18, DELAY_US = 400 };

#define CALL(name, ...) \
    do { \
        static CUresult (*function_)(...); \
        function_ = function_ ?: dlsym(driver, #name); \
        CUresult result_ = function_(__VA_ARGS__); \
        if (result_ != CUDA_SUCCESS) { \
            fprintf(stderr, #name " returned %d\n", result_); \
            exit(1); \
        } \
    } while (0)

static const char PTX[] = ".version 6.0 .target sm_50 .entry spin() .entry ncclDevKernel_AllReduce() .entry customAllReduce()";

static char **options;
static void *driver;
static CUfunction spin, collective;
static CUdeviceptr result;
static CUstream streams[MAX_STREAMS];
static long kernels, stream_count, ranks, kernel_ns, other_ns, has_new_grids, has_copy, delay_one_in;

static const char *text_of(const char *name)
{
    for (char **option = options; *option != NULL; option++)
        if (strncmp(*option, name, strlen(name)) == 0 && (*option)[strlen(name)] == '=')
            return *option + strlen(name) + 1;
    abort();
}

static double number_of(const char *name)
{
    return atof(text_of(name));
}

static double now_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)(now.tv_sec % 1000000) + (double)now.tv_nsec / 1e9;
}

static void sleep_s(double duration_s)
{
    if (duration_s > 0)
        clock_nanosleep(CLOCK_MONOTONIC, 0, &(struct timespec){(long)duration_s, (long)(duration_s * 1e9) % 1000000000}, NULL);
}

static void set_up(void)
{
    CUcontext context;
    CUmodule module;
    driver = dlopen("libcuda.so.1", RTLD_NOW);
    CALL(cuInit, 0);
    CALL(cuDevicePrimaryCtxRetain, &context, (int)number_of("gpu"));
    CALL(cuCtxSetCurrent, context);
    CALL(cuModuleLoadData, &module, PTX);
    CALL(cuModuleGetFunction, &spin, module, "spin");
    if (ranks > 0)
        CALL(cuModuleGetFunction, &collective, module, text_of("collective"));
    CALL(cuMemAlloc_v2, &result, (size_t)COPY_BYTES);
    for (long i = 0; i < stream_count; i++)
        CALL(cuStreamCreate, &streams[i], CU_STREAM_NON_BLOCKING);
}

static void launch(CUfunction function, unsigned blocks, CUstream stream, void *first_argument, long duration_ns)
{
    if (delay_one_in > 0 && rand() % delay_one_in == 0)
        sleep_s(DELAY_US / 1e6);
    unsigned rounds = (unsigned)((duration_ns - LAUNCH_NS) / ROUND_NS);
    CALL(cuLaunchKernel, function, blocks, 1, 1, 1, 1, 1, 0, stream, (void *[]){first_argument, &rounds}, NULL);
}

static void launch_step(void)
{
    static unsigned blocks = 1;
    static char input[COPY_BYTES];
    if (has_copy)
        CALL(cuMemcpyHtoDAsync_v2, result, input, sizeof input, streams[0]);
    for (long kernel = 0; kernel < kernels; kernel++) {
        blocks += (unsigned)has_new_grids;
        for (long i = 0; i < stream_count; i++)
            launch(spin, blocks, streams[i], &result, other_ns > 0 && kernel % 2 == 1 ? other_ns : kernel_ns);
    }
    if (ranks > 0)
        launch(collective, 1, streams[0], &(unsigned){(unsigned)ranks}, 20000);
}

static CUgraph graph;

static CUgraphExec capture_step(void)
{
    CUgraphExec executable;
    CALL(cuStreamBeginCapture_v2, streams[0], CU_STREAM_CAPTURE_MODE_GLOBAL);
    launch_step();
    CALL(cuStreamEndCapture, streams[0], &graph);
    CALL(cuGraphInstantiateWithFlags, &executable, graph, 0ULL);
    return executable;
}

static void run(void)
{
    CUgraphExec executable = number_of("in_graph") ? capture_step() : NULL;
    long steps = (long)number_of("steps"), queued = (long)number_of("queued"), updates_graph = (long)number_of("updates_graph");
    double start_s = number_of("start_s"), end_s = number_of("end_s"), idle_s = number_of("idle_us") / 1e6;
    CUevent event = NULL;
    if (number_of("records_event"))
        CALL(cuEventCreate, &event, 0);
    sleep_s(start_s);
    for (long step = 0; steps > 0 ? step < steps : now_s() < end_s; step++) {
        if (event != NULL)
            CALL(cuEventRecord, event, streams[0]);
        for (long i = 0; i < queued; i++) {
            if (updates_graph)
                CALL(cuGraphExecUpdate_v2, executable, graph, &(CUgraphExecUpdateResultInfo){0});
            if (executable != NULL)
                CALL(cuGraphLaunch, executable, streams[0]);
            else
                launch_step();
        }
        for (long i = 0; i < stream_count; i++)
            CALL(cuStreamSynchronize, streams[i]);
        printf("%.6f\n", now_s());
        sleep_s(idle_s);
    }
}

int main(int count, char **arguments)
{
    (void)count;
    options = arguments + 1;
    kernels = (long)number_of("kernels");
    stream_count = (long)number_of("streams");
    ranks = (long)number_of("ranks");
    kernel_ns = (long)(number_of("kernel_us") * 1000);
    other_ns = (long)(number_of("other_us") * 1000);
    has_new_grids = (long)number_of("has_new_grids");
    has_copy = (long)number_of("has_copy");
    delay_one_in = (long)number_of("delay_one_in");
    srand(2 + (unsigned)number_of("turn"));
    set_up();
    if (freopen(text_of("output"), "w", stdout) == NULL)
        abort();
    virtual_time_join(text_of("clock"), (int)number_of("turn"), (int)number_of("processes"));
    run();
    fflush(stdout);
    virtual_time_leave();
    fputs("finished\n", stderr);
    getchar(); /* its PID must stay the container's while NVML has samples of it */
}
