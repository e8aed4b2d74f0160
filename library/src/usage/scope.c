#include "usage/scope.h"

#include "driver/driver.h"
#include "driver/streams.h"
#include "usage/books.h"

/* cuda.h lets only one thread at a time have a green context current, so the current context's device is preferred. */
static bool find_booked(CUstream stream, CUcontext context, struct entry *entry)
{
    if (books_find(BOOK_CONTEXTS, (uintptr_t)context, entry))
        return true;
    CUdevice device = 0;
    bool has_device = cuda()->cuCtxGetDevice(&device) == CUDA_SUCCESS || stream_device(stream, &device) == CUDA_SUCCESS;
    return has_device && books_find(BOOK_PRIMARY_CONTEXTS, (uint64_t)device, entry);
}

struct scope scope_enter(CUstream stream)
{
    struct scope scope = {.mode = capture_relax()};
    CUcontext context = stream_context_or_null(stream);
    if (context == nullptr)
        return scope;
    struct entry entry;
    scope.is_booked = find_booked(stream, context, &entry);
    cuda()->cuCtxGetCurrent(&scope.context);
    if (scope.is_booked && entry.context != scope.context) {
        scope.is_pushed = cuda()->cuCtxPushCurrent_v2(entry.context) == CUDA_SUCCESS;
        scope.context = scope.is_pushed ? entry.context : nullptr;
    }
    return scope;
}

void scope_leave(struct scope scope)
{
    if (scope.is_pushed)
        cuda()->cuCtxPopCurrent_v2(&scope.context);
    capture_restore(scope.mode);
}
