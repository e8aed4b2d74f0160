/* cuda-shell [DEVICE]: one long-lived CUDA process that reads a command per line, and prints a line for each.
 *
 *   allocate MIB  allocates one block; prints ok or CUDA_ERROR_OUT_OF_MEMORY
 *   fill          allocates in steps of 256 MiB until CUDA is out of memory; prints the MiB that the process has allocated
 *   free          frees everything; prints 0
 *   total         prints the total MiB that CUDA reports
 */
#include "../cuda/abi.h"
#include "mapped_paths.h"

#include <dlfcn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define CALL(name, first, ...) ((CUresult(*)(__typeof__(first), ...))dlsym(cuda, #name))(first __VA_OPT__(,) __VA_ARGS__)
#define CHECK(name, ...) check(#name, CALL(name, __VA_ARGS__))

enum { STEP_MIB = 256, MAX_STEPS = 1024 };

static void *cuda;
static CUdeviceptr blocks[MAX_STEPS];
static size_t count, allocated_mib;

static void check(const char *name, CUresult result)
{
    if (result == CUDA_SUCCESS)
        return;
    printf("%s: CUDA error %d\n", name, result);
    exit(1);
}

/* The kernel shows a new process in /proc at once, and registry relies on that. The stand-in runtime finds it only at its next
 * poll, and then lists it in this directory. Other containers have no such directory. */
static void wait_until_shown(void)
{
    char buffer[PATH_MAX], own[PATH_MAX + 16];
    const char *directory = mapped_path("/.shown-processes", buffer);
    snprintf(own, sizeof own, "%s/%d", directory, getpid());
    while (access(directory, F_OK) == 0 && access(own, F_OK) != 0)
        usleep(5000);
}

static bool allocate(size_t mib)
{
    CUresult result = count < MAX_STEPS ? CALL(cuMemAlloc_v2, &blocks[count], mib << 20) : CUDA_ERROR_OUT_OF_MEMORY;
    if (result == CUDA_ERROR_OUT_OF_MEMORY)
        return false;
    check("cuMemAlloc_v2", result);
    count++;
    allocated_mib += mib;
    return true;
}

static size_t fill(void)
{
    while (allocate(STEP_MIB))
        continue;
    return allocated_mib;
}

static size_t free_all(void)
{
    while (count > 0)
        CHECK(cuMemFree_v2, blocks[--count]);
    return allocated_mib = 0;
}

static size_t total(void)
{
    size_t available, bytes;
    CHECK(cuMemGetInfo_v2, &available, &bytes);
    return bytes >> 20;
}

int main(int argc, char **argv)
{
    CUdevice device;
    CUcontext context;
    char command[16];
    size_t mib;
    setlinebuf(stdout);
    if ((cuda = dlopen("libcuda.so.1", RTLD_NOW)) == NULL) {
        puts(dlerror());
        return 1;
    }
    wait_until_shown();
    CHECK(cuInit, 0);
    CHECK(cuDeviceGet, &device, argc > 1 ? atoi(argv[1]) : 0);
    CHECK(cuDevicePrimaryCtxRetain, &context, device);
    CHECK(cuCtxSetCurrent, context);
    while (scanf("%15s", command) == 1) {
        if (strcmp(command, "allocate") == 0 && scanf("%zu", &mib) == 1)
            puts(allocate(mib) ? "ok" : "CUDA_ERROR_OUT_OF_MEMORY");
        else if (strcmp(command, "fill") == 0)
            printf("%zu\n", fill());
        else if (strcmp(command, "free") == 0)
            printf("%zu\n", free_all());
        else if (strcmp(command, "total") == 0)
            printf("%zu\n", total());
        else
            printf("unknown command %s: use allocate, fill, free or total\n", command);
    }
    return 0;
}
