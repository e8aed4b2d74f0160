/* The CUDA program of library_cost.py. It prints each sample as a name and a number.
 *
 *     program calls LAUNCHES | slow-paths | steady SECONDS | bursts SECONDS
 */
#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { MS_NS = 1000000, BLOCKS = 20000, BATCHES = 5, REQUESTS = 9, STEPS = 100, WARM_UP_S = 15, BYTES = 2 << 20 };

#define CALL(function, ...) (function(__VA_ARGS__) ? (fputs(#function " failed\n", stderr), exit(1)) : (void)0)

static int (*init)(), (*launch_kernel)(), (*synchronize)(), (*get_info)();
static int (*allocate)(), (*release)(), (*allocate_async)(), (*release_async)();
static uint64_t *process_lists;

/* Finds the functions as the CUDA runtime does. */
static void start(void)
{
    void *driver = dlopen("libcuda.so.1", RTLD_NOW);
    int (*find)() = dlsym(driver, "cuGetProcAddress_v2");
    const struct { const char *name; int (**function)(); } wanted[] = {
        {"cuInit", &init}, {"cuLaunchKernel", &launch_kernel}, {"cuStreamSynchronize", &synchronize}, {"cuMemGetInfo", &get_info},
        {"cuMemAlloc", &allocate}, {"cuMemFree", &release}, {"cuMemAllocAsync", &allocate_async}, {"cuMemFreeAsync", &release_async},
    };
    for (size_t i = 0; i < sizeof wanted / sizeof *wanted; i++)
        CALL(find, wanted[i].name, wanted[i].function, 12000, (uint64_t)0, NULL);
    process_lists = dlsym(driver, "stub_process_lists");
    CALL(init, 0);
}

static double read_clock_ms(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * 1e3 + now.tv_nsec / 1e6;
}

static double now_ms(void) { return read_clock_ms(CLOCK_MONOTONIC); }
static void launch(uint64_t ms, unsigned blocks) { CALL(launch_kernel, ms * MS_NS, blocks, 1, 1, 128, 1, 1, 0, NULL, NULL, NULL); }
static void launch_empty(void) { launch(0, 1); }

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

static void time_call(const char *name, void (*call)(void), int count)
{
    for (int batch = 0; batch < BATCHES; batch++) {
        uint64_t lists_before = *process_lists;
        double began_ms = read_clock_ms(CLOCK_THREAD_CPUTIME_ID);
        for (int i = 0; i < count; i++)
            call();
        printf("%s_us %f\n", name, (read_clock_ms(CLOCK_THREAD_CPUTIME_ID) - began_ms) * 1e3 / count);
        printf("%s_lists %f\n", name, (double)(*process_lists - lists_before) / count);
    }
}

static void time_calls(int launches)
{
    uint64_t free_bytes, total_bytes;
    CALL(get_info, &free_bytes, &total_bytes);
    printf("total_bytes %lu\n", total_bytes);
    launch(1, 1); /* a throttle may wait for the first utilization sample */
    CALL(synchronize, NULL);
    time_call("launch", launch_empty, launches);
    time_call("plain", plain_pair, 300);
    time_call("async", async_pair, 300);
    time_call("info", read_info, 300);
}

static void time_slow_paths(void)
{
    for (int request = 0; request < REQUESTS; request++) {
        usleep(300000);
        double began_ms = now_ms();
        launch(20, 1);
        CALL(synchronize, NULL);
        printf("request_ms %f\n", now_ms() - began_ms);
    }
    for (int step = 0; step < STEPS; step++) {
        double began_ms = now_ms();
        launch(10, 1);
        async_pair();
        usleep(10000); /* the host's work */
        CALL(synchronize, NULL);
        printf("step_ms %f\n", now_ms() - began_ms);
    }
}

/* The number of kernels of 1 ms that it launches in this time. */
static int compute_for(double duration_ms)
{
    int count = 0;
    for (double end_ms = now_ms() + duration_ms; now_ms() < end_ms; count++)
        launch(1, BLOCKS);
    return count;
}

/* Bursts come every 5, 10 and 15 s, and have work for a tenth of that time. */
static void run_bursts(double duration_ms)
{
    double began_ms = now_ms(), due_ms = began_ms;
    for (int burst = 0; due_ms < began_ms + duration_ms; burst++) {
        int period_ms = 5000 * (1 + burst % 3);
        double started_ms = now_ms();
        for (int kernel = 0; kernel < period_ms / 10; kernel++)
            launch(1, BLOCKS);
        CALL(synchronize, NULL);
        printf("burst_slowdown %f\n", (now_ms() - started_ms) / (period_ms / 10));
        double rest_ms = (due_ms += period_ms) - now_ms();
        usleep(rest_ms > 0 ? rest_ms * 1000 : 0);
    }
}

int main(int count, char **arguments)
{
    double duration_ms = count > 2 ? atof(arguments[2]) * 1000 : 0;
    start();
    if (strcmp(arguments[1], "calls") == 0) {
        time_calls(atoi(arguments[2]));
    } else if (strcmp(arguments[1], "slow-paths") == 0) {
        time_slow_paths();
    } else if (strcmp(arguments[1], "steady") == 0) {
        compute_for(WARM_UP_S * 1000); /* a throttle needs this long to settle */
        printf("steady_percent %f\n", compute_for(duration_ms) * 100 / duration_ms);
    } else {
        sleep(WARM_UP_S);
        run_bursts(duration_ms);
    }
}
