/* The hooks for contexts. A context has no size until it exists, so it is created, measured, and destroyed if it does not fit. */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "pacing/pacers.h"
#include "usage/admission.h"
#include "usage/books.h"
#include "usage/caches.h"

struct creation {
    struct share share;
    enum allowance allowance;
};

static bool is_primary_active(CUdevice device)
{
    unsigned flags = 0;
    int is_active = 0;
    return cuda()->cuDevicePrimaryCtxGetState(device, &flags, &is_active) == CUDA_SUCCESS && is_active;
}

static bool is_created_context_on(const struct entry *entry, const void *device)
{
    return entry->book == BOOK_CONTEXTS && entry->device == *(const CUdevice *)device;
}

static bool has_created_context_on(CUdevice device)
{
    return books_has_any(is_created_context_on, &device);
}

static bool has_context_on(CUdevice device)
{
    return is_primary_active(device) || has_created_context_on(device);
}

static bool ends_with(const struct entry *entry, const void *context)
{
    return entry->context == context;
}

/* Call this after a context has ended. */
static void forget(CUcontext context)
{
    books_remove_if(ends_with, context);
    pacers_forget_context(context);
}

/* NVML stops listing a process with its last context, and its own row then counts. The sizes of its caches there are those of
 * their last growth, and no other process could correct them. */
static void forget_caches_if_idle(CUdevice device)
{
    if (!has_context_on(device))
        caches_forget_sizes(device);
}

/* This fails for a GPU without a share, before the driver takes any of its memory. */
static CUresult begin(CUdevice device, struct creation *creation)
{
    RETURN_ON_ERROR(share_of_device(device, &creation->share));
    creation->allowance = has_context_on(device) ? ALLOW_IMMOVABLE : ALLOW_FIRST_CONTEXT;
    return CUDA_SUCCESS;
}

/* The driver has made the new context current. */
static CUresult finish(const struct creation *creation, CUcontext *context)
{
    if (admission_confirm(&creation->share, UINT64_MAX, creation->allowance)) {
        books_add(books_entry(&creation->share, BOOK_CONTEXTS, (uintptr_t)*context, 0));
        return CUDA_SUCCESS;
    }
    cuda()->cuCtxDestroy_v2(*context);
    *context = nullptr;
    return CUDA_ERROR_OUT_OF_MEMORY;
}

CUresult cuCtxCreate_v2(CUcontext *context, unsigned flags, CUdevice device)
{
    struct creation creation;
    RETURN_ON_ERROR(begin(device, &creation));
    RETURN_ON_ERROR(cuda()->cuCtxCreate_v2(context, flags, device));
    return finish(&creation, context);
}

CUresult cuCtxCreate_v3(CUcontext *context, CUexecAffinityParam *affinities, int count, unsigned flags, CUdevice device)
{
    struct creation creation;
    RETURN_ON_ERROR(begin(device, &creation));
    RETURN_ON_ERROR(cuda()->cuCtxCreate_v3(context, affinities, count, flags, device));
    return finish(&creation, context);
}

CUresult cuCtxCreate_v4(CUcontext *context, CUctxCreateParams *parameters, unsigned flags, CUdevice device)
{
    struct creation creation;
    RETURN_ON_ERROR(begin(device, &creation));
    RETURN_ON_ERROR(cuda()->cuCtxCreate_v4(context, parameters, flags, device));
    return finish(&creation, context);
}

static CUresult destroy(CUresult (*driver_destroy)(CUcontext), CUcontext context)
{
    RETURN_ON_ERROR(driver_destroy(context));
    struct entry entry;
    bool was_booked = books_find(BOOK_CONTEXTS, (uintptr_t)context, &entry);
    forget(context);
    if (was_booked)
        forget_caches_if_idle(entry.device);
    return CUDA_SUCCESS;
}

CUresult cuCtxDestroy(CUcontext context)
{
    return destroy(cuda()->cuCtxDestroy, context);
}

CUresult cuCtxDestroy_v2(CUcontext context)
{
    return destroy(cuda()->cuCtxDestroy_v2, context);
}

static void note_primary(const struct share *share, CUcontext context)
{
    struct entry entry = books_entry(share, BOOK_PRIMARY_CONTEXTS, (uint64_t)share->device, 0);
    entry.context = context;
    books_add(entry);
}

static void forget_primary(CUdevice device)
{
    struct entry entry;
    if (books_find(BOOK_PRIMARY_CONTEXTS, (uint64_t)device, &entry))
        forget(entry.context);
    forget_caches_if_idle(device);
}

/* The process finds its PID with a current context, and retaining does not make one current. */
static bool confirm_primary(const struct share *share, CUcontext context)
{
    /* Another thread may have activated this very context meanwhile, which does not make it a further one. */
    enum allowance allowance = has_created_context_on(share->device) ? ALLOW_IMMOVABLE : ALLOW_FIRST_CONTEXT;
    bool is_pushed = cuda()->cuCtxPushCurrent_v2(context) == CUDA_SUCCESS;
    bool fits = admission_confirm(share, UINT64_MAX, allowance);
    if (is_pushed)
        cuda()->cuCtxPopCurrent_v2(&context);
    return fits;
}

CUresult cuDevicePrimaryCtxRetain(CUcontext *context, CUdevice device)
{
    struct share share;
    bool was_active = is_primary_active(device);
    RETURN_ON_ERROR(share_of_device(device, &share));
    RETURN_ON_ERROR(cuda()->cuDevicePrimaryCtxRetain(context, device));
    if (was_active || confirm_primary(&share, *context)) {
        note_primary(&share, *context);
        return CUDA_SUCCESS;
    }
    cuda()->cuDevicePrimaryCtxRelease_v2(device);
    *context = nullptr;
    return CUDA_ERROR_OUT_OF_MEMORY;
}

static CUresult release(CUresult (*driver_release)(CUdevice), CUdevice device)
{
    RETURN_ON_ERROR(driver_release(device));
    if (!is_primary_active(device))
        forget_primary(device);
    return CUDA_SUCCESS;
}

CUresult cuDevicePrimaryCtxRelease(CUdevice device)
{
    return release(cuda()->cuDevicePrimaryCtxRelease, device);
}

CUresult cuDevicePrimaryCtxRelease_v2(CUdevice device)
{
    return release(cuda()->cuDevicePrimaryCtxRelease_v2, device);
}

static CUresult reset(CUresult (*driver_reset)(CUdevice), CUdevice device)
{
    RETURN_ON_ERROR(driver_reset(device));
    forget_primary(device);
    return CUDA_SUCCESS;
}

CUresult cuDevicePrimaryCtxReset(CUdevice device)
{
    return reset(cuda()->cuDevicePrimaryCtxReset, device);
}

CUresult cuDevicePrimaryCtxReset_v2(CUdevice device)
{
    return reset(cuda()->cuDevicePrimaryCtxReset_v2, device);
}
