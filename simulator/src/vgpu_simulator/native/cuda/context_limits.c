/* The stacks and the heap of a context's kernels. Their default sizes are part of the context's. Source: cuda.h, at cuCtxSetLimit.
 *
 * Every thread that the GPU can run has a stack. A launch enlarges them all to its kernel's frame, and they stay so. With the
 * quirk "stack-limit-hides-growth", cuCtxGetLimit does not show that.
 *
 * The heap's size is fixed at the first launch of a kernel that uses it. The mock allocates it with the kernel's module, as
 * the CUDA Programming Guide says under "Heap Memory Allocation". Lazy loading can delay that, and cuda.h promises no time, so the
 * quirks "heap-at-launch" and "heap-at-once" allocate it at that launch, and in cuCtxSetLimit. An H200 with driver 580 allocates it
 * at the launch.
 *
 * The device runtime takes 9 KiB for each launch that may be pending. It is loaded with the first module that launches kernels, and
 * stays when that is unloaded. Source: observed with NVIDIA's user-mode driver.
 */
#include "driver.h"

enum { PENDING_LAUNCH_BYTES = 9 << 10, DEFAULT_PENDING_LAUNCHES = 2048 };

static CUresult resize(struct device *device, uint64_t *held, uint64_t bytes)
{
    uint64_t wanted = whole_pages(bytes);
    if (wanted > *held)
        REQUIRE(memory_take(device, wanted - *held));
    else
        memory_return(device, *held - wanted);
    *held = wanted;
    return CUDA_SUCCESS;
}

static uint64_t beyond(uint64_t bytes, uint64_t default_bytes)
{
    return bytes > default_bytes ? bytes - default_bytes : 0;
}

static CUresult resize_stacks(CUcontext context, uint64_t bytes)
{
    struct device *device = context->device;
    size_t threads = device->multiprocessors * device->threads_per_multiprocessor;
    REQUIRE(resize(device, &context->extra_stacks_bytes, product(beyond(bytes, DEFAULT_STACK_BYTES), threads)));
    context->stack_bytes = bytes;
    return CUDA_SUCCESS;
}

CUresult context_allocate_heap(CUcontext context)
{
    return resize(context->device, &context->extra_heap_bytes, beyond(context->heap_limit, DEFAULT_HEAP_BYTES));
}

CUresult context_load_device_runtime(CUcontext context)
{
    return resize(context->device, &context->runtime_bytes, product(context->extra_launches, PENDING_LAUNCH_BYTES));
}

/* The first pages of executable graphs are part of the context, so their sum is rounded down. */
CUresult context_count_graphs(CUcontext context, int64_t bytes)
{
    uint64_t sum = context->executables_bytes + (uint64_t)bytes;
    uint64_t held = context->executables_bytes / PAGE_BYTES * PAGE_BYTES;
    REQUIRE(resize(context->device, &held, sum / PAGE_BYTES * PAGE_BYTES));
    context->executables_bytes = sum;
    return CUDA_SUCCESS;
}

void context_end_limits(CUcontext context)
{
    resize(context->device, &context->runtime_bytes, 0);
    context_count_graphs(context, -(int64_t)context->executables_bytes);
    context->extra_launches = 0;
}

CUresult context_fit_frame(CUcontext context, uint64_t frame_bytes)
{
    context = context_owner(context);
    if (frame_bytes <= context->stack_bytes)
        return CUDA_SUCCESS;
    REQUIRE(resize_stacks(context, frame_bytes));
    if (!has_quirk("stack-limit-hides-growth"))
        context->stack_limit = frame_bytes;
    return CUDA_SUCCESS;
}

CUresult context_prepare_launch(CUcontext context, const struct CUgraphNode_st *launch)
{
    context = context_owner(context);
    REQUIRE(context_fit_frame(context, launch->frame_bytes));
    if (launch->uses_heap)
        REQUIRE(context_allocate_heap(context));
    context->is_heap_fixed |= launch->uses_heap;
    return CUDA_SUCCESS;
}

static CUresult set_heap(CUcontext context, size_t bytes)
{
    REQUIRE_VALUE(!context->is_heap_fixed);
    if (has_quirk("heap-at-once") || context->extra_heap_bytes > 0)
        REQUIRE(resize(context->device, &context->extra_heap_bytes, beyond(bytes, DEFAULT_HEAP_BYTES)));
    context->heap_limit = bytes;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxSetLimit(CUlimit limit, size_t bytes)
{
    ENTER_CONTEXT(true);
    CUcontext context = context_owner(current_context());
    if (limit == CU_LIMIT_MALLOC_HEAP_SIZE)
        return set_heap(context, bytes);
    if (limit == CU_LIMIT_DEV_RUNTIME_PENDING_LAUNCH_COUNT)
        return context->extra_launches = beyond(bytes, DEFAULT_PENDING_LAUNCHES), CUDA_SUCCESS;
    if (limit != CU_LIMIT_STACK_SIZE)
        return CUDA_ERROR_UNSUPPORTED_LIMIT;
    REQUIRE(resize_stacks(context, bytes));
    context->stack_limit = bytes;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuCtxGetLimit(size_t *bytes, CUlimit limit)
{
    ENTER_CONTEXT(bytes != NULL);
    CUcontext context = context_owner(current_context());
    if (limit == CU_LIMIT_DEV_RUNTIME_PENDING_LAUNCH_COUNT)
        return *bytes = DEFAULT_PENDING_LAUNCHES + context->extra_launches, CUDA_SUCCESS;
    *bytes = limit == CU_LIMIT_STACK_SIZE ? context->stack_limit : context->heap_limit;
    return limit == CU_LIMIT_MALLOC_HEAP_SIZE || limit == CU_LIMIT_STACK_SIZE ? CUDA_SUCCESS : CUDA_ERROR_UNSUPPORTED_LIMIT;
}
