#include "gate.h"

#include "calls.h"
#include "privileges.h"
#include "source.h"
#include "state_mig.h"
#include "store.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

struct nvml_handle {
    struct nvml_handle *next;
    char uuid[TEXT_SIZE];
    unsigned kind; /* BY_INSTANCE or BY_COMPUTE_INSTANCE for an instance of the GPU `uuid`, else BY_HANDLE */
    uint64_t gpu_instance, compute_instance, created_us;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct nvml_handle *handles; /* only ever grows */
static unsigned initialised;
static unsigned counted; /* GPUs that the first init found: a later one shows only after a shutdown and another init */

static void sleep_ms(long ms)
{
    nanosleep(&(struct timespec){.tv_nsec = ms * 1000000}, NULL);
}

static struct nvml_handle *find_or_add(const struct nvml_handle *wanted)
{
    for (struct nvml_handle *handle = handles; handle != NULL; handle = handle->next)
        if (strcmp(handle->uuid, wanted->uuid) == 0 && handle->kind == wanted->kind && handle->created_us == wanted->created_us &&
            handle->gpu_instance == wanted->gpu_instance && handle->compute_instance == wanted->compute_instance)
            return handle;
    struct nvml_handle *handle = malloc(sizeof *handle);
    if (handle == NULL)
        return NULL;
    *handle = *wanted;
    handle->next = handles;
    handles = handle;
    return handle;
}

static struct nvml_handle *intern(struct nvml_handle wanted, const char *uuid)
{
    strcpy(wanted.uuid, uuid);
    pthread_mutex_lock(&lock);
    struct nvml_handle *handle = find_or_add(&wanted);
    pthread_mutex_unlock(&lock);
    return handle;
}

nvmlDevice_t handle_of(const char *uuid)
{
    return intern((struct nvml_handle){0}, uuid);
}

nvmlGpuInstance_t instance_handle_of(const char *uuid, const struct mig_device *instance)
{
    struct nvml_handle wanted = {.kind = BY_INSTANCE, .gpu_instance = instance->gpu_instance, .created_us = instance->created_us};
    return intern(wanted, uuid);
}

nvmlComputeInstance_t compute_handle_of(const char *uuid, const struct mig_device *device)
{
    struct nvml_handle wanted = {.kind = BY_COMPUTE_INSTANCE, .gpu_instance = device->gpu_instance,
                                 .compute_instance = device->compute_instance, .created_us = device->compute_created_us};
    return intern(wanted, uuid);
}

unsigned gpu_count(const struct state *state)
{
    return state->gpu_count < counted ? state->gpu_count : counted;
}

const struct gpu *gpu_with_uuid(const struct state *state, const char *uuid)
{
    for (unsigned i = 0; i < state->gpu_count; i++)
        if (strcmp(state->gpus[i].uuid, uuid) == 0)
            return &state->gpus[i];
    return NULL;
}

/* What a call is about: a GPU, and of it a MIG device, NULL when the GPU itself is meant. */
struct target {
    const struct gpu *gpu;
    const struct mig_device *mig;
};

static nvmlReturn_t find_by_uuid(const struct state *state, const char *uuid, struct target *found)
{
    found->gpu = gpu_with_uuid(state, uuid);
    for (unsigned i = 0; found->gpu == NULL && i < state->gpu_count; i++)
        for (unsigned m = 0; m < state->gpus[i].mig_device_count; m++)
            if (strcmp(state->gpus[i].mig_devices[m].uuid, uuid) == 0)
                *found = (struct target){&state->gpus[i], &state->gpus[i].mig_devices[m]};
    return found->gpu == NULL ? NVML_ERROR_NOT_FOUND : NVML_SUCCESS;
}

static nvmlReturn_t find_instance(const struct state *state, const struct nvml_handle *handle, struct target *found)
{
    found->gpu = gpu_with_uuid(state, handle->uuid);
    if (found->gpu == NULL)
        return NVML_ERROR_GPU_IS_LOST;
    bool is_compute = handle->kind == BY_COMPUTE_INSTANCE;
    found->mig = is_compute ? find_compute_instance(found->gpu, handle->gpu_instance, handle->compute_instance)
                            : find_gpu_instance(found->gpu, handle->gpu_instance);
    bool is_same = found->mig != NULL && (is_compute ? found->mig->compute_created_us : found->mig->created_us) == handle->created_us;
    return is_same ? NVML_SUCCESS : NVML_ERROR_INVALID_ARGUMENT;
}

static nvmlReturn_t find_by_handle(const struct state *state, const struct selector *selector, struct target *found)
{
    const struct nvml_handle *handle = handles;
    while (handle != NULL && handle != selector->handle)
        handle = handle->next;
    bool is_instance = selector->by == BY_INSTANCE || selector->by == BY_COMPUTE_INSTANCE;
    if (handle == NULL || handle->kind != (is_instance ? selector->by : BY_HANDLE))
        return NVML_ERROR_INVALID_ARGUMENT;
    if (is_instance)
        return find_instance(state, handle, found);
    if (find_by_uuid(state, handle->uuid, found) != NVML_SUCCESS)
        /* A MIG device that was removed leaves its handle meaning nothing; the GPU of another is off the bus. */
        return strncmp(handle->uuid, "MIG-", 4) == 0 ? NVML_ERROR_INVALID_ARGUMENT : NVML_ERROR_GPU_IS_LOST;
    if (selector->by == BY_HANDLE && found->mig != NULL)
        return NVML_ERROR_NOT_SUPPORTED;
    return selector->by == BY_MIG_HANDLE && found->mig == NULL ? NVML_ERROR_INVALID_ARGUMENT : NVML_SUCCESS;
}

static nvmlReturn_t find_by_bus_id(const struct state *state, const char *text, const struct gpu **found)
{
    struct bus_address bus;
    if (text == NULL || !parse_bus_id(text, &bus))
        return NVML_ERROR_INVALID_ARGUMENT;
    for (unsigned i = 0; i < state->gpu_count; i++)
        if (memcmp(&state->gpus[i].bus, &bus, sizeof bus) == 0)
            *found = &state->gpus[i];
    return *found == NULL ? NVML_ERROR_NOT_FOUND : NVML_SUCCESS;
}

static nvmlReturn_t find_target(const struct state *state, const struct selector *selector, struct target *found)
{
    switch (selector->by) {
    case BY_HANDLE:
    case BY_MIG_HANDLE:
    case BY_EITHER_HANDLE:
    case BY_INSTANCE:
    case BY_COMPUTE_INSTANCE:
        return find_by_handle(state, selector, found);
    case BY_INDEX:
        if (selector->index >= gpu_count(state))
            return NVML_ERROR_INVALID_ARGUMENT;
        found->gpu = &state->gpus[selector->index];
        return NVML_SUCCESS;
    case BY_UUID:
        return selector->uuid == NULL ? NVML_ERROR_INVALID_ARGUMENT : find_by_uuid(state, selector->uuid, found);
    case BY_BUS_ID:
        return find_by_bus_id(state, selector->bus_id, &found->gpu);
    }
    return NVML_ERROR_INVALID_ARGUMENT;
}

struct pass {
    const char *function;
    bool opens;                      /* init: let through before there was an init, and counted when it succeeds */
    const struct selector *selector; /* NULL: no GPU */
    struct gpu *gpu;
    struct mig_device *mig; /* NULL: nobody asks which */
    nvmlReturn_t (*use)(const struct state *state, void *context); /* NULL: nothing to do under the lock */
    void *context;
};

/* The state, after the files that follow it have caught up with it. */
static const struct state *settled_state(void)
{
    static unsigned settled;
    const struct state *state = source_state();
    if (state != NULL && settled != source_generation()) {
        settled = source_generation();
        store_settle(source_path());
        privileges_configure(state);
    }
    return state;
}

static _Noreturn void kill_caller(void)
{
    kill(getpid(), SIGKILL);
    _exit(128 + SIGKILL); /* the first process of a container cannot signal itself */
}

/* With the lock held: what the call answers, or true in `hangs`. */
static nvmlReturn_t judge(const struct pass *pass, bool *hangs)
{
    struct target target = {0};
    const struct state *state = settled_state();
    if (initialised == 0 && !pass->opens)
        return NVML_ERROR_UNINITIALIZED;
    if (state == NULL)
        return NVML_ERROR_DRIVER_NOT_LOADED;
    if (source_library_version()[0] != '\0' && strcmp(source_library_version(), state->driver_version) != 0)
        return NVML_ERROR_LIB_RM_VERSION_MISMATCH;
    if (pass->selector != NULL) {
        nvmlReturn_t status = find_target(state, pass->selector, &target);
        if (status != NVML_SUCCESS)
            return status;
        *pass->gpu = *target.gpu;
        if (pass->mig != NULL)
            *pass->mig = target.mig == NULL ? (struct mig_device){0} : *target.mig;
    }
    const struct fault *fault = fault_of_gpu(state, pass->function, target.gpu == NULL ? NULL : target.gpu->uuid);
    if (fault == NULL && target.mig != NULL)
        fault = fault_of_gpu(state, pass->function, target.mig->uuid);
    if (fault != NULL && fault->kill)
        kill_caller();
    *hangs = fault != NULL && fault->hang;
    if (fault != NULL)
        return (nvmlReturn_t)fault->error;
    if (pass->opens && initialised++ == 0)
        counted = state->gpu_count;
    return pass->use == NULL ? NVML_SUCCESS : pass->use(state, pass->context);
}

static nvmlReturn_t go_through(const struct pass *pass)
{
    if (pass->selector != NULL)
        calls_enter(pass->function);
    else
        calls_enter_or_continue(pass->function);
    for (;;) {
        bool hangs = false;
        pthread_mutex_lock(&lock);
        nvmlReturn_t status = judge(pass, &hangs);
        pthread_mutex_unlock(&lock);
        if (!hangs)
            return status;
        sleep_ms(20);
    }
}

nvmlReturn_t gate_system(const char *function)
{
    return go_through(&(struct pass){.function = function});
}

nvmlReturn_t gate_gpu(const char *function, const struct selector *selector, struct gpu *gpu)
{
    return go_through(&(struct pass){.function = function, .selector = selector, .gpu = gpu});
}

nvmlReturn_t gate_mig(const char *function, const struct selector *selector, struct gpu *gpu, struct mig_device *mig)
{
    return go_through(&(struct pass){.function = function, .selector = selector, .gpu = gpu, .mig = mig});
}

nvmlReturn_t gate_device(const char *function, nvmlDevice_t device, const void *result, struct gpu *gpu)
{
    struct selector selector = {.by = BY_HANDLE, .handle = device};
    uint64_t end_ns = calls_end_ns(function);
    nvmlReturn_t status = gate_gpu(function, &selector, gpu);
    calls_finish(end_ns);
    return status == NVML_SUCCESS && result == NULL ? NVML_ERROR_INVALID_ARGUMENT : status;
}

nvmlReturn_t gate_locked(const char *function, nvmlReturn_t (*use)(const struct state *state, void *context), void *context)
{
    return go_through(&(struct pass){.function = function, .use = use, .context = context});
}

nvmlReturn_t put_text(const char *text, char *buffer, unsigned size)
{
    if (buffer == NULL)
        return NVML_ERROR_INVALID_ARGUMENT;
    if (strlen(text) >= size)
        return NVML_ERROR_INSUFFICIENT_SIZE;
    strcpy(buffer, text);
    return NVML_SUCCESS;
}

void put_bus(const struct bus_address *bus, nvmlPciInfo_t *pci)
{
    pci->domain = bus->domain;
    pci->bus = bus->bus;
    pci->device = bus->device;
    snprintf(pci->bus_id_legacy, sizeof pci->bus_id_legacy, "%04X:%02X:%02X.%X", bus->domain & 0xFFFF, bus->bus & 0xFF,
             bus->device & 0xFF, bus->function & 0xF);
    snprintf(pci->bus_id, sizeof pci->bus_id, "%08X:%02X:%02X.%X", bus->domain, bus->bus & 0xFF, bus->device & 0xFF,
             bus->function & 0xF);
}

static nvmlReturn_t close_once(const struct state *state, void *context)
{
    (void)state;
    (void)context;
    initialised--;
    return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlInitWithFlags(unsigned flags)
{
    (void)flags;
    return go_through(&(struct pass){.function = __func__, .opens = true});
}

EXPORT nvmlReturn_t nvmlInit_v2(void)
{
    return go_through(&(struct pass){.function = __func__, .opens = true});
}

EXPORT nvmlReturn_t nvmlShutdown(void)
{
    return gate_locked(__func__, close_once, NULL);
}
