/* Contexts, and each thread's stack of current ones. A context takes its GPU's "context_mib", or $VGPU_MOCK_CONTEXT_MIB unless
 * that is empty. */
#include "driver.h"
#include "ledger.h"

#include <pthread.h>
#include <stdlib.h>

enum { STACK_DEPTH = 32 };

struct stack {
    unsigned depth;
    CUcontext contexts[STACK_DEPTH];
};

/* Not _Thread_local, which needs glibc's loader: a test opens this library with musl's. */
static pthread_key_t stack_key;

__attribute__((constructor)) static void create_stack_key(void)
{
    pthread_key_create(&stack_key, free);
}

static struct stack *own_stack(void)
{
    if (pthread_getspecific(stack_key) == NULL)
        pthread_setspecific(stack_key, calloc(1, sizeof(struct stack)));
    return pthread_getspecific(stack_key);
}

static bool is_active(CUcontext context)
{
    return object_exists(CONTEXT, context) && context->users > 0;
}

static CUcontext top(void)
{
    return own_stack()->depth == 0 ? NULL : own_stack()->contexts[own_stack()->depth - 1];
}

CUcontext current_context(void)
{
    return is_active(top()) ? top() : NULL;
}

CUcontext context_owner(CUcontext context)
{
    return context->stack_limit == 0 && context->bytes == 0 ? context->device->primary : context;
}

static CUresult push(CUcontext context)
{
    if (!is_active(context) || own_stack()->depth == STACK_DEPTH)
        return CUDA_ERROR_INVALID_CONTEXT;
    own_stack()->contexts[own_stack()->depth++] = context;
    return CUDA_SUCCESS;
}

static CUcontext new_context(CUdevice ordinal)
{
    CUcontext context = object_new(CONTEXT, sizeof *context);
    context->device = device_at(ordinal);
    return context;
}

/* Source: cuda.h, CUcomputemode and CUDA_ERROR_DEVICE_UNAVAILABLE. The clients of MPS count as one process, their server. */
static bool is_available(const struct device *device)
{
    const struct gpu *gpu = device->gpu;
    if (gpu->compute_mode != EXCLUSIVE_PROCESS || device->is_mps_client || device->held_mib > 0)
        return gpu->compute_mode != PROHIBITED;
    return gpu->process_count == 0 && !ledger_is_used(gpu->minor, device->mig);
}

static CUresult retain(CUcontext context)
{
    static unsigned long long last_id;
    const char *chosen = getenv("VGPU_MOCK_CONTEXT_MIB") ?: "";
    if (context->users == 0) {
        REQUIRE(is_available(context->device) ? CUDA_SUCCESS : CUDA_ERROR_DEVICE_UNAVAILABLE);
        context->bytes = (chosen[0] == '\0' ? context->device->gpu->context_mib : strtoull(chosen, NULL, 10)) << 20;
        context->extra_heap_bytes = context->extra_stacks_bytes = 0;
        context->stack_bytes = context->stack_limit = DEFAULT_STACK_BYTES;
        context->heap_limit = DEFAULT_HEAP_BYTES;
        context->is_heap_fixed = false;
        context->id = ++last_id;
        context->device->context_count++;
        CUresult status = memory_take(context->device, context->bytes);
        context->device->context_count -= status != CUDA_SUCCESS;
        REQUIRE(status);
    }
    context->users++;
    return CUDA_SUCCESS;
}

static CUresult release(CUcontext context)
{
    if (!is_active(context))
        return CUDA_ERROR_INVALID_CONTEXT;
    if (--context->users == 0) {
        memory_free_all(context);
        modules_end_context(context);
        pools_release_unused();
        memory_return(context->device, context->bytes + context->extra_heap_bytes + context->extra_stacks_bytes);
        context->device->context_count--;
        memory_publish(context->device);
    }
    return CUDA_SUCCESS;
}

/* As in the real driver, this does not make the context current. */
EXPORT CUresult cuDevicePrimaryCtxRetain(CUcontext *context, CUdevice ordinal)
{
    ENTER_DEVICE(ordinal, context != NULL);
    struct device *device = device_at(ordinal);
    *context = device->primary = device->primary ?: new_context(ordinal);
    return retain(*context);
}

EXPORT CUresult cuDevicePrimaryCtxRelease_v2(CUdevice ordinal)
{
    ENTER_DEVICE(ordinal, true);
    return release(device_at(ordinal)->primary);
}

EXPORT CUresult cuDevicePrimaryCtxReset_v2(CUdevice ordinal)
{
    ENTER_DEVICE(ordinal, true);
    while (is_active(device_at(ordinal)->primary))
        release(device_at(ordinal)->primary);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuDevicePrimaryCtxGetState(CUdevice ordinal, unsigned *flags, int *active)
{
    ENTER_DEVICE(ordinal, flags != NULL && active != NULL);
    *flags = 0;
    *active = is_active(device_at(ordinal)->primary);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxCreate_v2(CUcontext *context, unsigned flags, CUdevice ordinal)
{
    ENTER_DEVICE(ordinal, context != NULL && flags <= 0xFF);
    REQUIRE(retain(*context = new_context(ordinal)));
    return push(*context);
}

EXPORT CUresult cuCtxCreate_v3(CUcontext *context, void *affinities, int count, unsigned flags, CUdevice ordinal)
{
    return affinities != NULL && count > 0 ? CUDA_ERROR_NOT_SUPPORTED : cuCtxCreate_v2(context, flags, ordinal);
}

EXPORT CUresult cuCtxCreate_v4(CUcontext *context, void *parameters, unsigned flags, CUdevice ordinal)
{
    (void)parameters;
    return cuCtxCreate_v2(context, flags, ordinal);
}

EXPORT CUresult cuCtxDestroy_v2(CUcontext context)
{
    ENTER(context != NULL);
    if (!is_active(context) || context == context->device->primary)
        return CUDA_ERROR_INVALID_CONTEXT;
    own_stack()->depth -= top() == context;
    return release(context);
}

/* A context that was never attached has one user, so this destroys it. */
EXPORT CUresult cuCtxDetach(CUcontext context)
{
    return cuCtxDestroy_v2(context);
}

EXPORT CUresult cuCtxPushCurrent_v2(CUcontext context)
{
    ENTER(context != NULL);
    return push(context);
}

EXPORT CUresult cuCtxPopCurrent_v2(CUcontext *context)
{
    ENTER_CONTEXT(true);
    if (context != NULL)
        *context = top();
    own_stack()->depth--;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxSetCurrent(CUcontext context)
{
    ENTER(true);
    if (context != NULL && !is_active(context))
        return CUDA_ERROR_INVALID_CONTEXT;
    own_stack()->depth -= own_stack()->depth > 0;
    return context == NULL ? CUDA_SUCCESS : push(context);
}

EXPORT CUresult cuCtxGetCurrent(CUcontext *context)
{
    ENTER(context != NULL);
    *context = top();
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxGetDevice(CUdevice *ordinal)
{
    ENTER_CONTEXT(ordinal != NULL);
    *ordinal = device_ordinal(top()->device);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxGetDevice_v2(CUdevice *ordinal, CUcontext context)
{
    ENTER(ordinal != NULL);
    if (!is_active(context = context ?: top()))
        return CUDA_ERROR_INVALID_CONTEXT;
    *ordinal = device_ordinal(context->device);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxGetId(CUcontext context, unsigned long long *id)
{
    ENTER(id != NULL);
    if (!is_active(context = context ?: top()))
        return CUDA_ERROR_INVALID_CONTEXT;
    *id = context->id;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxSynchronize(void)
{
    ENTER_CONTEXT(true);
    REQUIRE(capture_check_context(top()));
    return device_synchronize(top()->device);
}

EXPORT CUresult cuCtxSynchronize_v2(CUcontext context)
{
    ENTER(true);
    REQUIRE(is_active(context = context ?: top()) ? CUDA_SUCCESS : CUDA_ERROR_INVALID_CONTEXT);
    REQUIRE(capture_check_context(context));
    return device_synchronize(context->device);
}
