/* The mock libcuda: initialization, errors and handles. It enforces only the limits that NVIDIA's driver enforces.
 *
 * cuInit reads the mock NVML's state once. A fault there applies if it names a CUDA function, such as "cuMemAlloc_v2". If it
 * also names a GPU, it applies only to the processes that see that GPU.
 */
#include "driver.h"

#include "../nvml/source.h"
#include "container.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct object {
    struct object *next;
    max_align_t content[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pid_t initialized_in; /* CUDA is unusable in a child that is forked after cuInit */
static struct object *objects[KINDS];

int driver_lock(void)
{
    return pthread_mutex_lock(&lock);
}

void driver_unlock(int *unused)
{
    (void)unused;
    pthread_mutex_unlock(&lock);
}

const struct state *driver_state(void)
{
    static const struct state *state;
    if (state == NULL)
        state = source_state();
    return state;
}

static _Noreturn void hang(void)
{
    driver_unlock(NULL);
    for (;;)
        pause();
}

static bool sees_gpu(const char *uuid)
{
    for (CUdevice ordinal = 0; device_at(ordinal) != NULL; ordinal++)
        if (strcmp(device_at(ordinal)->gpu->uuid, uuid) == 0)
            return true;
    return false;
}

/* A test's program can export this function, to see each call that reaches the driver. */
__attribute__((weak, visibility("default"))) void observe_driver_call(const char *function);

CUresult check_call(const char *function, bool has_valid_arguments)
{
    if (observe_driver_call != NULL)
        observe_driver_call(function);
    if (initialized_in != getpid())
        return CUDA_ERROR_NOT_INITIALIZED;
    if (process_is_locked()) /* Source: cuda.h, at cuCheckpointProcessLock. */
        hang();
    const struct state *node = driver_state();
    for (unsigned i = 0; i < node->fault_count; i++) {
        if (strcmp(node->faults[i].function, function) != 0 || (node->faults[i].gpu[0] != '\0' && !sees_gpu(node->faults[i].gpu)))
            continue;
        if (node->faults[i].hang)
            hang();
        return (CUresult)node->faults[i].error;
    }
    return has_valid_arguments ? CUDA_SUCCESS : CUDA_ERROR_INVALID_VALUE;
}

void *object_new(enum kind kind, size_t bytes)
{
    struct object *object = calloc(1, sizeof *object + bytes);
    if (object == NULL)
        abort();
    object->next = objects[kind];
    objects[kind] = object;
    return object->content;
}

static struct object **link_to(enum kind kind, const void *content)
{
    struct object **link = &objects[kind];
    while (*link != NULL && (*link)->content != content)
        link = &(*link)->next;
    return link;
}

void object_free(enum kind kind, void *content)
{
    struct object **link = link_to(kind, content), *object = *link;
    *link = object->next;
    free(object);
}

bool object_exists(enum kind kind, const void *content)
{
    return *link_to(kind, content) != NULL;
}

void *object_first(enum kind kind)
{
    return objects[kind] == NULL ? NULL : objects[kind]->content;
}

void *object_next(const void *content)
{
    struct object *next = ((const struct object *)content - 1)->next;
    return next == NULL ? NULL : next->content;
}

static CUresult initialize(void)
{
    const struct state *state = driver_state();
    bool is_in_container = container_has_mounted_library();
    if (state == NULL || state->gpu_count == 0 || (is_in_container && !container_may_open("/dev/nvidiactl")))
        return CUDA_ERROR_NO_DEVICE;
    if (is_in_container && !container_may_open("/dev/nvidia-uvm"))
        return CUDA_ERROR_UNKNOWN;
    REQUIRE(devices_find(state));
    for (CUdevice ordinal = 0; device_at(ordinal) != NULL; ordinal++)
        if (device_at(ordinal)->gpu->unlisted_init_mib > 0)
            memory_publish(device_at(ordinal));
    initialized_in = getpid();
    return CUDA_SUCCESS;
}

EXPORT CUresult cuInit(unsigned flags)
{
    LOCK();
    if (initialized_in == 0)
        REQUIRE(initialize());
    return check_call(__func__, flags == 0);
}

EXPORT CUresult cuDriverGetVersion(int *version)
{
    LOCK();
    REQUIRE_VALUE(version != NULL);
    *version = driver_state() == NULL ? 0 : (int)driver_state()->cuda_driver_version;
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
        NAME(CUDA_ERROR_UNSUPPORTED_LIMIT);
        NAME(CUDA_ERROR_INVALID_PTX);
        NAME(CUDA_ERROR_UNSUPPORTED_PTX_VERSION);
        NAME(CUDA_ERROR_OPERATING_SYSTEM);
        NAME(CUDA_ERROR_INVALID_HANDLE);
        NAME(CUDA_ERROR_ILLEGAL_STATE);
        NAME(CUDA_ERROR_NOT_FOUND);
        NAME(CUDA_ERROR_NOT_READY);
        NAME(CUDA_ERROR_ILLEGAL_ADDRESS);
        NAME(CUDA_ERROR_NOT_PERMITTED);
        NAME(CUDA_ERROR_NOT_SUPPORTED);
        NAME(CUDA_ERROR_SYSTEM_NOT_READY);
        NAME(CUDA_ERROR_SYSTEM_DRIVER_MISMATCH);
        NAME(CUDA_ERROR_MPS_CONNECTION_FAILED);
        NAME(CUDA_ERROR_STREAM_CAPTURE_UNSUPPORTED);
        NAME(CUDA_ERROR_STREAM_CAPTURE_INVALIDATED);
        NAME(CUDA_ERROR_STREAM_CAPTURE_IMPLICIT);
        NAME(CUDA_ERROR_CAPTURED_EVENT);
        NAME(CUDA_ERROR_GRAPH_EXEC_UPDATE_FAILURE);
        NAME(CUDA_ERROR_UNKNOWN);
    }
    *name = NULL;
    return CUDA_ERROR_INVALID_VALUE;
}

EXPORT CUresult cuGetErrorString(CUresult error, const char **text)
{
    return cuGetErrorName(error, text);
}
