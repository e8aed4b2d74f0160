/* The hook for cuCtxSetLimit. The stacks take their memory at once. The other buffers take it when a module or kernel first needs
 * them, which cannot be denied. So they must fit when their size is set, and count once the driver has allocated them.
 */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/streams.h"
#include "memory/handles.h"
#include "memory/stacks.h"
#include "usage/admission.h"

/* What the driver's device runtime allocates for each launch that may be pending. */
enum { PENDING_LAUNCH_BYTES = 9 * 1024 };

static uint64_t unit_bytes_of(CUlimit limit)
{
    if (limit == CU_LIMIT_DEV_RUNTIME_PENDING_LAUNCH_COUNT)
        return PENDING_LAUNCH_BYTES;
    return limit == CU_LIMIT_MALLOC_HEAP_SIZE || limit == CU_LIMIT_PRINTF_FIFO_SIZE ? 1 : 0;
}

static CUresult set_buffer(CUlimit limit, size_t before, size_t value)
{
    struct share share;
    RETURN_ON_ERROR(share_of_current_context(&share));
    uint64_t bytes = size_product(size_left(value, before), unit_bytes_of(limit));
    RETURN_ON_ERROR(admission_reserve(&share, bytes, ALLOW_IMMOVABLE));
    CUresult result = cuda()->cuCtxSetLimit(limit, value);
    admission_end(&share, bytes);
    return result;
}

static CUresult set_stack(size_t value)
{
    struct stacks stacks;
    CUstreamCaptureMode mode = capture_relax();
    CUresult result = stacks_reserve(value, &stacks);
    capture_restore(mode);
    RETURN_ON_ERROR(result);
    result = cuda()->cuCtxSetLimit(CU_LIMIT_STACK_SIZE, value);
    if (result != CUDA_SUCCESS) {
        stacks_cancel(&stacks);
    } else if (stacks.growth_bytes > 0) {
        stacks_commit(&stacks);
    } else {
        stacks_forget();
        handles_forget();
    }
    return result;
}

CUresult cuCtxSetLimit(CUlimit limit, size_t value)
{
    size_t before = 0;
    bool is_stack = limit == CU_LIMIT_STACK_SIZE;
    if ((!is_stack && unit_bytes_of(limit) == 0) || cuda()->cuCtxGetLimit(&before, limit) != CUDA_SUCCESS)
        return cuda()->cuCtxSetLimit(limit, value);
    return is_stack ? set_stack(value) : set_buffer(limit, before, value);
}
