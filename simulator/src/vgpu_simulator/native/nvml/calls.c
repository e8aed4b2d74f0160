#include "calls.h"

#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

/* Linux extends a sleep by up to 50 microseconds, so a shorter wait than this spins. */
enum { SHORTEST_SLEEP_NS = 100000, SECOND_NS = 1000000000 };

/* Source: the medians on an H200 with the open modules of driver 580.178.04. Other versions of a function are assumed to be alike. */
static const struct cost {
    const char *function;
    uint64_t us;
} costs[] = {
    {"nvmlDeviceGetComputeRunningProcesses_v3", 28},
    {"nvmlDeviceGetGraphicsRunningProcesses_v3", 10},
    {"nvmlDeviceGetMemoryInfo", 6},
    {"nvmlDeviceGetMemoryInfo_v2", 6},
    {"nvmlDeviceGetSamples", 1340},
    {"nvmlDeviceGetProcessUtilization", 1340},
    {"nvmlDeviceGetProcessesUtilizationInfo", 1340},
    {0},
};

/* Not _Thread_local, which needs glibc's loader: a test opens this library with musl's. */
static pthread_key_t entered;

__attribute__((constructor)) static void create_key(void)
{
    pthread_key_create(&entered, NULL);
}

static void delay(const char *log)
{
    char path[PATH_MAX];
    long ms;
    snprintf(path, sizeof path, "%s.delay", log);
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return;
    if (fscanf(file, "%ld", &ms) == 1)
        nanosleep(&(struct timespec){.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000}, NULL);
    fclose(file);
}

static void record(const char *function)
{
    const char *log = getenv("VGPU_MOCK_NVML_CALLS");
    int fd = log == NULL ? -1 : open(log, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0644);
    if (fd < 0)
        return;
    dprintf(fd, "%s\n", function);
    close(fd);
    delay(log);
}

void calls_enter(const char *function)
{
    pthread_setspecific(entered, function);
    record(function);
}

void calls_enter_or_continue(const char *function)
{
    if (function != pthread_getspecific(entered) && function[0] != '\0')
        record(function);
}

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

uint64_t calls_end_ns(const char *function)
{
    for (const struct cost *cost = costs; cost->function != NULL; cost++)
        if (strcmp(cost->function, function) == 0)
            return now_ns() + cost->us * 1000 * strtoull(getenv("VGPU_MOCK_NVML_SLOWDOWN") ?: "1", NULL, 10);
    return 0;
}

/* Virtual time advances with each reading of the clock, so the loop ends there too. */
void calls_finish(uint64_t end_ns)
{
    struct timespec end = {(time_t)(end_ns / SECOND_NS), (long)(end_ns % SECOND_NS)};
    for (uint64_t now; end_ns != 0 && (now = now_ns()) < end_ns;)
        if (end_ns - now >= SHORTEST_SLEEP_NS)
            clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL);
}
