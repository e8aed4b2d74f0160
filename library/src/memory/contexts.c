/* The hooks for contexts. The usual size of one is reserved. It is then created, measured, and destroyed if it does not fit. */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/streams.h"
#include "memory/context_size.h"
#include "memory/kernels.h"
#include "pacing/pacer.h"
#include "usage/admission.h"
#include "usage/books.h"
#include "usage/caches.h"
#include "usage/releases.h"

struct creation {
    struct share share;
    uint64_t reserved_bytes;
    bool is_first; /* of the process on this GPU */
};

static bool is_created_context_on(const struct entry *entry, const void *device)
{
    return entry->book == BOOK_CONTEXTS && !entry->is_primary && entry->device == *(const CUdevice *)device;
}

static bool has_context_on(CUdevice device)
{
    return driver_has_primary(device) || books_has_any(is_created_context_on, &device);
}

static bool ends_with(const struct entry *entry, const void *context)
{
    return entry->context == context;
}

/* Call this after a context has ended. */
static void forget(CUcontext context)
{
    releases_forget_context(context);
    books_remove_if(ends_with, context);
    handles_forget();
    pacer_forget_context(context);
}

/* NVML may stop listing a process with its last context, and its own row then counts. What is left in its caches there is the
 * memory that outlives the context. */
static void trim_if_idle(CUdevice device)
{
    struct share share;
    if (has_context_on(device) || share_of_device(device, &share) != CUDA_SUCCESS)
        return;
    CUstreamCaptureMode mode = capture_relax();
    caches_trim(&share);
    capture_restore(mode);
}

static void note(const struct share *share, CUcontext context, bool is_primary)
{
    struct entry entry = books_entry(share, BOOK_CONTEXTS, (uintptr_t)context, context_size(share));
    entry.context = context;
    entry.is_primary = is_primary;
    books_add(entry);
    if (is_primary)
        books_add((struct entry){.book = BOOK_PRIMARY_CONTEXTS, .key = (uint64_t)share->device, .context = context});
    kernels_note_context(context);
}

/* This fails for a GPU without a share, before the driver takes any of its memory. */
static CUresult begin(CUdevice device, struct creation *creation)
{
    struct share *share = &creation->share;
    RETURN_ON_ERROR(share_of_device(device, share));
    creation->is_first = !has_context_on(device);
    context_size_await(share);
    creation->reserved_bytes = context_size(share);
    CUresult result = admission_reserve(share, creation->reserved_bytes, ALLOW_TOLERATED);
    if (result == CUDA_SUCCESS)
        admission_begin_trial(share);
    else
        context_size_end(share);
    return result;
}

/* `context` is current, or nullptr if the driver has failed. Returns false if the caller must destroy it. */
static bool confirm(const struct creation *creation, CUcontext context, bool is_primary)
{
    const struct share *share = &creation->share;
    if (context != nullptr && creation->is_first)
        context_size_measure(share, context);
    if (context != nullptr)
        note(share, context, is_primary);
    context_size_end(share);
    admission_end(share, creation->reserved_bytes);
    return context == nullptr || admission_confirm(share, UINT64_MAX, creation->is_first ? ALLOW_TOLERATED : ALLOW_IMMOVABLE);
}

/* The driver has made the new context current. */
static CUresult finish(const struct creation *creation, CUresult result, CUcontext *context)
{
    if (!confirm(creation, result == CUDA_SUCCESS ? *context : nullptr, false)) {
        cuCtxDestroy_v2(*context);
        *context = nullptr;
        result = CUDA_ERROR_OUT_OF_MEMORY;
    }
    admission_end_trial(&creation->share);
    return result;
}

CUresult cuCtxCreate_v2(CUcontext *context, unsigned flags, CUdevice device)
{
    struct creation creation;
    RETURN_ON_ERROR(begin(device, &creation));
    return finish(&creation, cuda()->cuCtxCreate_v2(context, flags, device), context);
}

CUresult cuCtxCreate_v3(CUcontext *context, CUexecAffinityParam *affinities, int count, unsigned flags, CUdevice device)
{
    struct creation creation;
    RETURN_ON_ERROR(begin(device, &creation));
    return finish(&creation, cuda()->cuCtxCreate_v3(context, affinities, count, flags, device), context);
}

CUresult cuCtxCreate_v4(CUcontext *context, CUctxCreateParams *parameters, unsigned flags, CUdevice device)
{
    struct creation creation;
    RETURN_ON_ERROR(begin(device, &creation));
    return finish(&creation, cuda()->cuCtxCreate_v4(context, parameters, flags, device), context);
}

/* A context's events end with it, so its work is charged first. Returns its entry's device, or NO_DEVICE without an entry. */
static CUdevice settle(enum book book, uint64_t key)
{
    struct entry entry;
    if (!books_find(book, key, &entry))
        return NO_DEVICE;
    pacer_settle_context(entry.context);
    return entry.device;
}

static CUresult destroy(CUresult (*driver_destroy)(CUcontext), CUcontext context)
{
    CUdevice device = settle(BOOK_CONTEXTS, (uintptr_t)context);
    RETURN_ON_ERROR(driver_destroy(context));
    forget(context);
    if (device != NO_DEVICE)
        trim_if_idle(device);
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

/* This ends the context unless it was attached, which no query tells. So it only loses what could dangle. */
CUresult cuCtxDetach(CUcontext context)
{
    settle(BOOK_CONTEXTS, (uintptr_t)context);
    books_release(BOOK_CONTEXTS, (uintptr_t)context, &(struct entry){0});
    releases_forget_context(context);
    handles_forget();
    return cuda()->cuCtxDetach(context);
}

static void forget_primary(CUdevice device)
{
    struct entry entry;
    if (books_find(BOOK_PRIMARY_CONTEXTS, (uint64_t)device, &entry))
        forget(entry.context);
    trim_if_idle(device);
}

/* The process finds its PID with a current context, and retaining does not make one current. */
static bool confirm_primary(const struct creation *creation, CUcontext context)
{
    bool is_pushed = context != nullptr && cuda()->cuCtxPushCurrent_v2(context) == CUDA_SUCCESS;
    bool fits = confirm(creation, context, true);
    if (is_pushed)
        cuda()->cuCtxPopCurrent_v2(&context);
    return fits;
}

static CUresult activate(CUdevice device, CUcontext *context)
{
    struct creation creation;
    RETURN_ON_ERROR(begin(device, &creation));
    CUresult result = cuda()->cuDevicePrimaryCtxRetain(context, device);
    if (result == CUDA_SUCCESS)
        releases_forget_context(*context); /* Its last life may have ended with a green context. */
    if (!confirm_primary(&creation, result == CUDA_SUCCESS ? *context : nullptr)) {
        cuDevicePrimaryCtxRelease_v2(device);
        *context = nullptr;
        result = CUDA_ERROR_OUT_OF_MEMORY;
    }
    admission_end_trial(&creation.share);
    return result;
}

/* If another thread has activated the context meanwhile, it needs no more room. But it must stay unused until it is measured. */
CUresult cuDevicePrimaryCtxRetain(CUcontext *context, CUdevice device)
{
    if (!driver_has_primary(device)) {
        CUresult result = activate(device, context);
        if (result != CUDA_ERROR_OUT_OF_MEMORY || !driver_has_primary(device))
            return result;
    }
    struct share share;
    RETURN_ON_ERROR(share_of_device(device, &share));
    context_size_await(&share);
    context_size_end(&share);
    RETURN_ON_ERROR(cuda()->cuDevicePrimaryCtxRetain(context, device));
    note(&share, *context, true);
    return CUDA_SUCCESS;
}

static CUresult release(CUresult (*driver_release)(CUdevice), CUdevice device)
{
    settle(BOOK_PRIMARY_CONTEXTS, (uint64_t)device);
    RETURN_ON_ERROR(driver_release(device));
    if (!driver_has_primary(device))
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

/* The driver retains the primary context for a green one, and would activate it unchecked. Source: cuda.h. */
CUresult cuGreenCtxCreate(CUgreenCtx *green, CUdevResourceDesc resources, CUdevice device, unsigned flags)
{
    CUcontext primary = nullptr;
    RETURN_ON_ERROR(cuDevicePrimaryCtxRetain(&primary, device));
    CUresult result = cuda()->cuGreenCtxCreate(green, resources, device, flags);
    cuDevicePrimaryCtxRelease_v2(device);
    return result;
}

static CUresult reset(CUresult (*driver_reset)(CUdevice), CUdevice device)
{
    settle(BOOK_PRIMARY_CONTEXTS, (uint64_t)device);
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
