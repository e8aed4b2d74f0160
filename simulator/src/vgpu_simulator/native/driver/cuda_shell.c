/* cuda-shell [DEVICE]: one long-lived CUDA process that reads a command per line, and prints a number of MiB for each.
 *
 *   fill    allocates in steps of 256 MiB until CUDA is out of memory; prints what the process has allocated
 *   free    frees everything; prints 0
 *   total   prints the total memory that CUDA reports
 */
#include "../cuda/abi.h"

#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CALL(name, ...) ((CUresult(*)())dlsym(cuda, #name))(__VA_ARGS__)
#define CHECK(name, ...) check(#name, CALL(name, __VA_ARGS__))

enum { STEP_MIB = 256, MAX_STEPS = 1024 };

static void *cuda;
static CUdeviceptr blocks[MAX_STEPS];
static size_t count;

static void check(const char *name, CUresult result)
{
    if (result == CUDA_SUCCESS)
        return;
    printf("%s: CUDA error %d\n", name, result);
    exit(1);
}

static size_t fill(void)
{
    for (; count < MAX_STEPS; count++) {
        CUresult result = CALL(cuMemAlloc_v2, &blocks[count], (size_t)STEP_MIB << 20);
        if (result == CUDA_ERROR_OUT_OF_MEMORY)
            break;
        check("cuMemAlloc_v2", result);
    }
    return count * STEP_MIB;
}

static size_t free_all(void)
{
    while (count > 0)
        CHECK(cuMemFree_v2, blocks[--count]);
    return 0;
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
    setlinebuf(stdout);
    if ((cuda = dlopen("libcuda.so.1", RTLD_NOW)) == NULL) {
        puts(dlerror());
        return 1;
    }
    CHECK(cuInit, 0);
    CHECK(cuDeviceGet, &device, argc > 1 ? atoi(argv[1]) : 0);
    CHECK(cuDevicePrimaryCtxRetain, &context, device);
    CHECK(cuCtxSetCurrent, context);
    while (scanf("%15s", command) == 1) {
        if (strcmp(command, "fill") == 0)
            printf("%zu\n", fill());
        else if (strcmp(command, "free") == 0)
            printf("%zu\n", free_all());
        else if (strcmp(command, "total") == 0)
            printf("%zu\n", total());
        else
            printf("unknown command %s: use fill, free or total\n", command);
    }
    return 0;
}
