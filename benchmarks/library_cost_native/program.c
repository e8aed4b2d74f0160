/* The CUDA program of library_cost.py. It prints each sample as a name and a number.
 *
 *     program WARM_UP_S SECONDS  time CALL | requests | mixed | steps | steady KERNEL_US | busy | bursts | rank GPU KERNEL|graph
 */
#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { BATCHES = 3, BATCH_MS = 100, REQUESTS = 9, STEPS = 100, BYTES = 1 << 20, RELEASE_THRESHOLD = 4 };
/* A wave of blocks fills the simulated H100. A launch takes 2 microseconds, and 2 ns more for each round of each wave. */
enum { WAVE_BLOCKS = 2000, THREADS = 128, LAUNCH_US = 2, ROUNDS_PER_US = 500 };
/* A steady program queues this much work between two synchronizations, which bridges the late wake-ups of a busy machine. */
enum { STEP_US = 500000 };
enum { RANK_STEP_US = 20000 };

#define CALL(function, ...) (function(__VA_ARGS__) ? (fputs(#function " failed\n", stderr), exit(1)) : (void)0)

static int (*find)(...);
static int (*launch_kernel)(...), (*synchronize)(...), (*get_info)(...);
static int (*allocate)(...), (*release)(...), (*allocate_async)(...), (*release_async)(...);
static void *driver, *module, *kernel, *stream;
static uint64_t result;

/* Finds a function as the CUDA runtime does. */
static int (*lookup(const char *name))(...)
{
    int (*function)(...) = NULL;
    CALL(find, name, &function, 12000, (uint64_t)0, NULL);
    return function;
}

static void start(int gpu, const char *kernels)
{
    void *context, *pool;
    uint64_t free_bytes, total_bytes;
    driver = dlopen("libcuda.so.1", RTLD_NOW);
    find = dlsym(driver, "cuGetProcAddress_v2");
    launch_kernel = lookup("cuLaunchKernel");
    synchronize = lookup("cuStreamSynchronize");
    get_info = lookup("cuMemGetInfo");
    allocate = lookup("cuMemAlloc");
    release = lookup("cuMemFree");
    allocate_async = lookup("cuMemAllocAsync");
    release_async = lookup("cuMemFreeAsync");
    CALL(lookup("cuInit"), 0);
    CALL(lookup("cuDevicePrimaryCtxRetain"), &context, gpu);
    CALL(lookup("cuCtxSetCurrent"), context);
    CALL(lookup("cuModuleLoadData"), &module, kernels);
    CALL(lookup("cuModuleGetFunction"), &kernel, module, "spin");
    CALL(lookup("cuDeviceGetDefaultMemPool"), &pool, gpu);
    CALL(lookup("cuMemPoolSetAttribute"), pool, RELEASE_THRESHOLD, &(uint64_t){UINT64_MAX}); /* as frameworks do */
    CALL(allocate, &result, sizeof(unsigned));
    CALL(get_info, &free_bytes, &total_bytes);
    printf("total_bytes %lu\n", total_bytes);
}

static double read_clock_ms(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * 1e3 + now.tv_nsec / 1e6;
}

static double now_ms(void)
{
    return read_clock_ms(CLOCK_MONOTONIC);
}

static void launch_grid(unsigned blocks, unsigned rounds)
{
    CALL(launch_kernel, kernel, blocks, 1, 1, THREADS, 1, 1, 0, stream, (void *[]){&result, &rounds}, NULL);
}

static void launch(unsigned duration_us)
{
    unsigned waves = duration_us < 1000 ? 1 : 10; /* upstream's library charges by blocks */
    launch_grid(waves * WAVE_BLOCKS, (duration_us - LAUNCH_US) * ROUNDS_PER_US / waves);
}

static void launch_empty(void)
{
    launch_grid(1, 0);
}

static void plain_pair(void)
{
    uint64_t address;
    CALL(allocate, &address, (size_t)BYTES);
    CALL(release, address);
}

static void async_pair(void)
{
    uint64_t address;
    CALL(allocate_async, &address, (size_t)BYTES, NULL);
    CALL(release_async, address, NULL);
}

static void read_info(void)
{
    uint64_t free_bytes, total_bytes;
    CALL(get_info, &free_bytes, &total_bytes);
}

/* A batch is long enough to include what a library does only now and then. */
static void time_call(const char *name)
{
    void (*call)(void) = strcmp(name, "launch") == 0  ? launch_empty
                         : strcmp(name, "async") == 0 ? async_pair
                         : strcmp(name, "info") == 0  ? read_info
                                                      : plain_pair;
    if (strcmp(name, "plain-slow-list") == 0)
        *(uint64_t *)dlsym(driver, "stub_list_ns") = 4000000;
    if (strcmp(name, "plain-nearly-full") == 0)
        *(uint64_t *)dlsym(driver, "stub_used_bytes") = (8ULL << 30) - (64 << 20);
    call();
    for (int batch = 0; batch < BATCHES; batch++) {
        double began_ms = read_clock_ms(CLOCK_THREAD_CPUTIME_ID), taken_ms = 0;
        long count = 0;
        while (taken_ms < BATCH_MS) {
            for (long end = count + count / 4 + 1; count < end; count++)
                call();
            taken_ms = read_clock_ms(CLOCK_THREAD_CPUTIME_ID) - began_ms;
        }
        printf("%s %f\n", name, taken_ms * 1e3 / count);
    }
}

static void time_requests(void)
{
    for (int request = 0; request < REQUESTS; request++) {
        usleep(300000);
        double began_ms = now_ms();
        launch(20000);
        CALL(synchronize, NULL);
        printf("request_ms %f\n", now_ms() - began_ms);
    }
}

/* One shape is short a hundred times, and then long, as a persistent kernel is. That is 5 % of the GPU. */
static void time_mixed_requests(double duration_ms)
{
    for (double end_ms = now_ms() + duration_ms; now_ms() < end_ms; usleep(238000)) {
        double began_ms = now_ms();
        for (int i = 0; i <= 100; i++)
            launch_grid(WAVE_BLOCKS, ((i < 100 ? 20 : 10000) - LAUNCH_US) * ROUNDS_PER_US);
        CALL(synchronize, NULL);
        printf("mixed_ms %f\n", now_ms() - began_ms);
    }
}

static void launch_rank_step(void *collective)
{
    for (int i = 0; i < 5; i++)
        launch(RANK_STEP_US / 5);
    CALL(launch_kernel, collective, 1, 1, 1, 1, 1, 1, 0, stream, (void *[]){&(unsigned){2}, &(unsigned){1}}, NULL);
}

/* Both ranks must launch the same number of collectives. It is what fits into that time with 30 % of the GPU. */
static void run_rank(const char *kind, double warm_up_ms, double duration_ms)
{
    void *collective, *graph, *executable = NULL;
    bool is_graph = strcmp(kind, "graph") == 0;
    CALL(lookup("cuModuleGetFunction"), &collective, module, is_graph ? "ncclAllReduce" : kind);
    CALL(lookup("cuStreamCreate"), &stream, 0);
    if (is_graph) {
        CALL(lookup("cuStreamBeginCapture"), stream, 0);
        launch_rank_step(collective);
        CALL(lookup("cuStreamEndCapture"), stream, &graph);
        CALL(lookup("cuGraphInstantiateWithFlags"), &executable, graph, (uint64_t)0);
    }
    int early = (int)(warm_up_ms * 300 / RANK_STEP_US), steps = (int)(duration_ms * 300 / RANK_STEP_US);
    double began_ms = 0;
    for (int step = -early; step < steps; step++) {
        began_ms = step == 0 ? now_ms() : began_ms;
        is_graph ? CALL(lookup("cuGraphLaunch"), executable, stream) : launch_rank_step(collective);
        CALL(synchronize, stream);
    }
    printf("percent %f\n", steps * RANK_STEP_US / 10 / (now_ms() - began_ms));
}

static void time_steps(void)
{
    for (int step = 0; step < STEPS; step++) {
        double began_ms = now_ms();
        launch(10000);
        async_pair();
        usleep(10000); /* the host's work */
        CALL(synchronize, NULL);
        printf("step_ms %f\n", now_ms() - began_ms);
    }
}

static void compute(unsigned kernel_us, unsigned work_us)
{
    for (unsigned done_us = 0; done_us < work_us; done_us += kernel_us)
        launch(kernel_us);
    CALL(synchronize, NULL);
}

/* Returns the part of the GPU's time that it got, in percent. */
static double compute_for(unsigned kernel_us, double duration_ms)
{
    double began_ms = now_ms(), work_ms = 0;
    for (; now_ms() < began_ms + duration_ms; work_ms += STEP_US / 1000)
        compute(kernel_us, STEP_US);
    return work_ms * 100 / (now_ms() - began_ms);
}

/* Bursts come every 5, 10 and 15 s, and have work for a tenth of that time. */
static void run_bursts(double duration_ms)
{
    double began_ms = now_ms(), due_ms = began_ms;
    for (int burst = 0; due_ms < began_ms + duration_ms; burst++) {
        int period_ms = 5000 * (1 + burst % 3);
        double started_ms = now_ms();
        compute(1000, period_ms * 100);
        printf("burst_slowdown %f\n", (now_ms() - started_ms) / (period_ms / 10));
        double rest_ms = (due_ms += period_ms) - now_ms();
        usleep(rest_ms > 0 ? rest_ms * 1000 : 0);
    }
}

int main(int count, char **arguments)
{
    double warm_up_ms = atof(arguments[1]) * 1000, duration_ms = atof(arguments[2]) * 1000;
    const char *command = arguments[3];
    bool is_rank = strcmp(command, "rank") == 0;
    start(is_rank ? atoi(arguments[4]) : 0, ".version 6.0 .target sm_50 .entry spin() .entry ncclAllReduce() .entry otherAllReduce()");
    if (is_rank) {
        run_rank(arguments[5], warm_up_ms, duration_ms);
    } else if (strcmp(command, "mixed") == 0) {
        time_mixed_requests(duration_ms);
    } else if (strcmp(command, "time") == 0) {
        time_call(arguments[4]);
    } else if (strcmp(command, "requests") == 0) {
        time_requests();
    } else if (strcmp(command, "steps") == 0) {
        time_steps();
    } else if (strcmp(command, "steady") == 0) {
        compute(20000, 20000); /* upstream's library blocks launches until NVML has a sample above 0 % */
        compute_for(atoi(arguments[4]), warm_up_ms);
        printf("percent %f\n", compute_for(atoi(arguments[4]), duration_ms));
    } else if (strcmp(command, "busy") == 0) {
        compute_for(STEP_US, warm_up_ms + duration_ms + 4000); /* it outlasts its neighbor's last step */
    } else {
        usleep(warm_up_ms * 1000);
        run_bursts(duration_ms);
    }
}
