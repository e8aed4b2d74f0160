#include "calls.h"

#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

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
