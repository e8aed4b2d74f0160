/* The mock libcuda: devices, primary contexts and memory of the CUDA driver API. It runs no kernels and enforces no limits.
 *
 * cuInit reads the mock NVML's state once. A fault there applies if it names a CUDA function, such as "cuMemAlloc_v2".
 */
#include "../nvml/source.h"
#include "abi.h"
#include "container.h"
#include "ledger.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { CONTEXT_MIB = 300, PAGE_MIB = 2, MAX_ALLOCATIONS = 1024, ADDRESS_SHIFT = 42 };

struct context {
    uint64_t held_mib; /* 0 until the context is created */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static const struct state *node;
static struct context contexts[MAX_GPUS];
/* Not _Thread_local, which needs glibc's loader: a test opens this library with musl's. */
static pthread_key_t current_key;

__attribute__((constructor)) static void create_current_key(void)
{
    pthread_key_create(&current_key, NULL);
}

static CUcontext current(void)
{
    return pthread_getspecific(current_key);
}

static struct {
    CUcontext context;
    uint64_t mib;
} allocations[MAX_ALLOCATIONS]; /* by address; entry 0 stays unused */

#define REQUIRE(call)                 \
    do {                              \
        CUresult status_ = (call);    \
        if (status_ != CUDA_SUCCESS)  \
            return status_;           \
    } while (0)

static CUresult check_call(const char *function, bool has_valid_arguments)
{
    if (node == NULL)
        return CUDA_ERROR_NOT_INITIALIZED;
    for (unsigned i = 0; i < node->fault_count; i++) {
        if (strcmp(node->faults[i].function, function) != 0)
            continue;
        while (node->faults[i].hang)
            pause();
        return (CUresult)node->faults[i].error;
    }
    return has_valid_arguments ? CUDA_SUCCESS : CUDA_ERROR_INVALID_VALUE;
}

static CUresult check_device(const char *function, CUdevice device, bool has_valid_arguments)
{
    REQUIRE(check_call(function, has_valid_arguments));
    return device >= 0 && (unsigned)device < node->gpu_count ? CUDA_SUCCESS : CUDA_ERROR_INVALID_DEVICE;
}

static CUresult check_context(const char *function, bool has_valid_arguments)
{
    REQUIRE(check_call(function, has_valid_arguments));
    return current() != NULL ? CUDA_SUCCESS : CUDA_ERROR_INVALID_CONTEXT;
}

static const struct gpu *gpu_of(CUcontext context)
{
    return &node->gpus[context - contexts];
}

static uint64_t total_mib(const struct gpu *gpu)
{
    return gpu->memory_mib - gpu->reserved_mib;
}

static uint64_t free_mib(CUcontext context)
{
    struct gpu gpu = *gpu_of(context);
    ledger_add_to(&gpu);
    return gpu.used_mib < total_mib(&gpu) ? total_mib(&gpu) - gpu.used_mib : 0;
}

static CUresult resize(CUcontext context, uint64_t mib)
{
    if (mib > context->held_mib + free_mib(context))
        return CUDA_ERROR_OUT_OF_MEMORY;
    if (!ledger_hold(gpu_of(context)->minor, mib))
        return CUDA_ERROR_OPERATING_SYSTEM;
    context->held_mib = mib;
    return CUDA_SUCCESS;
}

static const struct state *read_state(void)
{
    static const struct state *state;
    pthread_mutex_lock(&lock);
    if (state == NULL)
        state = source_state();
    pthread_mutex_unlock(&lock);
    return state;
}

EXPORT CUresult cuInit(unsigned flags)
{
    const struct state *state = read_state();
    bool is_in_container = container_has_mounted_library();
    if (state == NULL || state->gpu_count == 0 || (is_in_container && !container_may_open("/dev/nvidiactl")))
        return CUDA_ERROR_NO_DEVICE;
    if (is_in_container && !container_may_open("/dev/nvidia-uvm"))
        return CUDA_ERROR_UNKNOWN;
    node = state;
    return check_call(__func__, flags == 0);
}

EXPORT CUresult cuDriverGetVersion(int *version)
{
    const struct state *state = read_state();
    if (version == NULL)
        return CUDA_ERROR_INVALID_VALUE;
    *version = state == NULL ? 0 : (int)state->cuda_driver_version;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGetErrorName(CUresult error, const char **name)
{
#define NAME(code) case code: *name = #code; return CUDA_SUCCESS
    switch (error) {
        NAME(CUDA_SUCCESS);
        NAME(CUDA_ERROR_INVALID_VALUE);
        NAME(CUDA_ERROR_OUT_OF_MEMORY);
        NAME(CUDA_ERROR_NOT_INITIALIZED);
        NAME(CUDA_ERROR_DEVICE_UNAVAILABLE);
        NAME(CUDA_ERROR_NO_DEVICE);
        NAME(CUDA_ERROR_INVALID_DEVICE);
        NAME(CUDA_ERROR_INVALID_CONTEXT);
        NAME(CUDA_ERROR_OPERATING_SYSTEM);
        NAME(CUDA_ERROR_SYSTEM_NOT_READY);
        NAME(CUDA_ERROR_SYSTEM_DRIVER_MISMATCH);
        NAME(CUDA_ERROR_UNKNOWN);
    }
    *name = NULL;
    return CUDA_ERROR_INVALID_VALUE;
}

EXPORT CUresult cuGetErrorString(CUresult error, const char **text) __attribute__((alias("cuGetErrorName")));

EXPORT CUresult cuDeviceGetCount(int *count)
{
    REQUIRE(check_call(__func__, count != NULL));
    *count = (int)node->gpu_count;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuDeviceGet(CUdevice *device, int ordinal)
{
    REQUIRE(check_device(__func__, ordinal, device != NULL));
    *device = ordinal;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuDeviceGetName(char *name, int size, CUdevice device)
{
    REQUIRE(check_device(__func__, device, name != NULL && size > 0));
    snprintf(name, (size_t)size, "%s", node->gpus[device].name);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuDeviceGetUuid_v2(CUuuid *uuid, CUdevice device)
{
    REQUIRE(check_device(__func__, device, uuid != NULL));
    const char *digits = node->gpus[device].uuid + strlen("GPU");
    for (size_t i = 0; i < sizeof uuid->bytes; i++, digits += 2) {
        digits += *digits == '-';
        if (sscanf(digits, "%2hhx", &uuid->bytes[i]) != 1)
            return CUDA_ERROR_UNKNOWN;
    }
    return CUDA_SUCCESS;
}

EXPORT CUresult cuDeviceGetUuid(CUuuid *uuid, CUdevice device) __attribute__((alias("cuDeviceGetUuid_v2")));

/* The two attributes that the enforcement library reads, with the values of an H100. */
EXPORT CUresult cuDeviceGetAttribute(int *value, int attribute, CUdevice device)
{
    bool is_count = attribute == CU_DEVICE_ATTRIBUTE_MULTIPROCESSOR_COUNT;
    bool is_known = is_count || attribute == CU_DEVICE_ATTRIBUTE_MAX_THREADS_PER_MULTIPROCESSOR;
    REQUIRE(check_device(__func__, device, value != NULL && is_known));
    *value = is_count ? 132 : 2048;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuDeviceTotalMem_v2(size_t *bytes, CUdevice device)
{
    REQUIRE(check_device(__func__, device, bytes != NULL));
    *bytes = total_mib(&node->gpus[device]) << 20;
    return CUDA_SUCCESS;
}

/* As in the real driver, this does not make the context current. $VGPU_MOCK_CONTEXT_MIB overrides its size. */
EXPORT CUresult cuDevicePrimaryCtxRetain(CUcontext *context, CUdevice device)
{
    REQUIRE(check_device(__func__, device, context != NULL));
    const char *chosen = getenv("VGPU_MOCK_CONTEXT_MIB");
    uint64_t mib = chosen == NULL ? CONTEXT_MIB : strtoull(chosen, NULL, 10);
    *context = &contexts[device];
    pthread_mutex_lock(&lock);
    CUresult status = (*context)->held_mib == 0 ? resize(*context, mib) : CUDA_SUCCESS;
    pthread_mutex_unlock(&lock);
    return status;
}

EXPORT CUresult cuCtxSetCurrent(CUcontext context)
{
    REQUIRE(check_call(__func__, true));
    if (context != NULL && (context < contexts || context >= contexts + MAX_GPUS || context->held_mib == 0))
        return CUDA_ERROR_INVALID_CONTEXT;
    pthread_setspecific(current_key, context);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxGetCurrent(CUcontext *context)
{
    REQUIRE(check_call(__func__, context != NULL));
    *context = current();
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxGetDevice(CUdevice *device)
{
    REQUIRE(check_context(__func__, device != NULL));
    *device = (CUdevice)(current() - contexts);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuMemGetInfo_v2(size_t *free_bytes, size_t *total_bytes)
{
    REQUIRE(check_context(__func__, true));
    if (free_bytes != NULL)
        *free_bytes = free_mib(current()) << 20;
    if (total_bytes != NULL)
        *total_bytes = total_mib(gpu_of(current())) << 20;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuMemAlloc_v2(CUdeviceptr *address, size_t bytes)
{
    REQUIRE(check_context(__func__, address != NULL && bytes > 0));
    uint64_t mib = ((bytes - 1) / (PAGE_MIB << 20) + 1) * PAGE_MIB, entry = 1;
    pthread_mutex_lock(&lock);
    while (entry < MAX_ALLOCATIONS && allocations[entry].context != NULL)
        entry++;
    CUresult status = entry < MAX_ALLOCATIONS ? resize(current(), current()->held_mib + mib) : CUDA_ERROR_OUT_OF_MEMORY;
    if (status == CUDA_SUCCESS) {
        allocations[entry].context = current();
        allocations[entry].mib = mib;
        *address = entry << ADDRESS_SHIFT;
    }
    pthread_mutex_unlock(&lock);
    return status;
}

EXPORT CUresult cuMemFree_v2(CUdeviceptr address)
{
    uint64_t entry = address >> ADDRESS_SHIFT;
    REQUIRE(check_context(__func__, entry < MAX_ALLOCATIONS && entry << ADDRESS_SHIFT == address));
    pthread_mutex_lock(&lock);
    CUcontext owner = allocations[entry].context;
    CUresult status = owner == NULL ? CUDA_ERROR_INVALID_VALUE : resize(owner, owner->held_mib - allocations[entry].mib);
    allocations[entry].context = NULL;
    pthread_mutex_unlock(&lock);
    return status;
}
