#include "memory/kernels.h"

#include "driver/driver.h"
#include "memory/modules.h"
#include "system/cancellation.h"
#include "usage/scope.h"

#include <string.h>

/* No address has these bits, so each fact about a kernel has a key of its own. */
#define NAME_KEY (UINT64_C(1) << 62)
#define USUAL_FRAME_KEY (UINT64_C(1) << 61)

atomic_bool kernels_have_several_contexts;

static bool find_frame(CUfunction function, int *frame_bytes)
{
    return cuda()->cuFuncGetAttribute(frame_bytes, CU_FUNC_ATTRIBUTE_LOCAL_SIZE_BYTES, function) == CUDA_SUCCESS;
}

/* Returns 0 if the driver cannot tell. A question about the wrong kind of handle fails, and appears in the driver's error log. So
 * the likely kind comes first. */
static uint64_t frame_of(CUfunction function)
{
    int frame_bytes = 0;
    bool is_kernel = modules_is_kernel(function);
    if (function == nullptr || (!is_kernel && find_frame(function, &frame_bytes)))
        return (unsigned)frame_bytes;
    CUfunction loaded = nullptr;
    if (cuda()->cuKernelGetFunction(&loaded, (CUkernel)function) == CUDA_SUCCESS)
        find_frame(loaded, &frame_bytes);
    else if (is_kernel)
        find_frame(function, &frame_bytes);
    return (unsigned)frame_bytes;
}

/* Some programs update a graph of a thousand kernels for each token, so the usual answer is remembered. */
uint64_t kernels_large_frame(CUfunction function)
{
    uint64_t key = kernels_key(function, nullptr) ^ USUAL_FRAME_KEY;
    if (handles_find(key) != 0)
        return 0;
    uint64_t generation = handles_generation();
    uint64_t frame_bytes = frame_of(function);
    if (frame_bytes > USUAL_STACK_BYTES)
        return frame_bytes;
    handles_add(key, false, generation);
    return 0;
}

CUresult kernels_begin(CUfunction function, CUstream stream, struct kernel_check *check)
{
    check->key = 0;
    uint64_t key = kernels_key(function, stream);
    if (handles_find(key) != 0)
        return CUDA_SUCCESS;
    DEFER_CANCELLATION();
    *check = (struct kernel_check){.generation = handles_generation(), .stream = stream};
    struct scope scope = scope_enter(stream);
    check->key = scope.context == nullptr ? 0 : key;
    CUresult result = check->key == 0 ? CUDA_SUCCESS : stacks_reserve(frame_of(function), &check->stacks);
    scope_leave(scope);
    return result;
}

/* A capture only records the launch, so a kernel that may need larger stacks is checked again. */
CUresult kernels_end(const struct kernel_check *check, CUresult result)
{
    if (check->key == 0)
        return result;
    if (result != CUDA_SUCCESS || (check->stacks.frame_bytes > USUAL_STACK_BYTES && stream_is_capturing(check->stream))) {
        stacks_cancel(&check->stacks);
        return result;
    }
    stacks_commit(&check->stacks);
    handles_add(check->key, false, check->generation);
    return result;
}

static const char *name_of(CUfunction function, bool is_kernel)
{
    const char *name = nullptr;
    CUresult result = is_kernel ? cuda()->cuKernelGetName(&name, (CUkernel)function) : cuda()->cuFuncGetName(&name, function);
    return result == CUDA_SUCCESS ? name : nullptr;
}

/* Drivers before 545 have neither query. */
bool kernels_is_collective(CUfunction function)
{
    uint64_t key = (uintptr_t)function | NAME_KEY;
    uint64_t known = handles_find(key);
    if (known != 0 || function == nullptr)
        return known & 1;
    DEFER_CANCELLATION();
    uint64_t generation = handles_generation();
    bool is_kernel = modules_is_kernel(function);
    CUstreamCaptureMode mode = capture_relax();
    const char *name = name_of(function, is_kernel);
    if (name == nullptr)
        name = name_of(function, !is_kernel);
    capture_restore(mode);
    bool is_collective = name != nullptr && strstr(name, "nccl") != nullptr;
    handles_add(key, is_collective, generation);
    return is_collective;
}

void kernels_note_context(CUcontext context)
{
    static _Atomic CUcontext first;
    CUcontext known = nullptr;
    if (!atomic_compare_exchange_strong(&first, &known, context) && known != context)
        kernels_have_several_contexts = true;
}
