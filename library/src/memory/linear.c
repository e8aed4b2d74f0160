/* The hooks for plain, pitched and managed memory, and for freeing an address. */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/streams.h"
#include "system/sizes.h"
#include "usage/admission.h"
#include "usage/books.h"
#include "usage/caches.h"
#include "usage/releases.h"

/* The pitch of all current GPUs is a multiple of this. */
enum { PITCH_UNIT_BYTES = 512 };

/* Managed memory is as good an answer as a wait. */
static CUresult reserve_plain(const struct share *share, uint64_t bytes)
{
    return limits_is_oversubscribed(&share->limits) ? admission_reserve_at_once(share, bytes)
                                                    : admission_reserve(share, bytes, ALLOW_NOTHING);
}

static CUresult allocate_managed(const struct share *share, CUdeviceptr *address, size_t bytes, unsigned flags,
                                 bool replaces_plain)
{
    RETURN_ON_ERROR(admission_reserve(share, bytes, ALLOW_MANAGED));
    CUresult result = cuda()->cuMemAllocManaged(address, bytes, flags);
    if (result == CUDA_SUCCESS) {
        struct entry entry = books_entry(share, BOOK_ADDRESSES, *address, bytes);
        entry.counter = COUNTER_MANAGED;
        entry.replaces_plain = replaces_plain;
        books_add(entry);
    }
    admission_end(share, bytes);
    return result;
}

CUresult cuMemAllocManaged(CUdeviceptr *address, size_t bytes, unsigned flags)
{
    struct share share;
    RETURN_ON_ERROR(share_of_current_context(&share));
    return allocate_managed(&share, address, bytes, flags, false);
}

static CUresult finish_plain(const struct share *share, CUresult result, const CUdeviceptr *address, uint64_t bytes)
{
    if (result == CUDA_SUCCESS)
        books_add(books_entry(share, BOOK_ADDRESSES, *address, bytes));
    admission_end(share, bytes);
    return result;
}

/* An oversubscribed share is told that all its rest is free, so plain memory also becomes managed if the GPU itself is full. */
CUresult cuMemAlloc_v2(CUdeviceptr *address, size_t bytes)
{
    struct share share;
    RETURN_ON_ERROR(share_of_current_context(&share));
    CUresult result = reserve_plain(&share, bytes);
    if (result == CUDA_SUCCESS)
        result = finish_plain(&share, cuda()->cuMemAlloc_v2(address, bytes), address, bytes);
    if (result == CUDA_ERROR_OUT_OF_MEMORY && limits_is_oversubscribed(&share.limits))
        return allocate_managed(&share, address, bytes, CU_MEM_ATTACH_GLOBAL, true);
    return result;
}

CUresult cuMemAllocPitch_v2(CUdeviceptr *address, size_t *pitch, size_t width, size_t height, unsigned element_bytes)
{
    struct share share;
    RETURN_ON_ERROR(share_of_current_context(&share));
    uint64_t row_bytes = size_round_up(width, PITCH_UNIT_BYTES);
    uint64_t bytes = size_product(row_bytes, height);
    CUresult result = reserve_plain(&share, bytes);
    if (result == CUDA_SUCCESS)
        result = finish_plain(&share, cuda()->cuMemAllocPitch_v2(address, pitch, width, height, element_bytes), address, bytes);
    if (result == CUDA_ERROR_OUT_OF_MEMORY && limits_is_oversubscribed(&share.limits) && pitch != nullptr) {
        *pitch = row_bytes;
        return allocate_managed(&share, address, bytes, CU_MEM_ATTACH_GLOBAL, true);
    }
    return result;
}

/* The driver gets every address, also one that the books lack: it may be a pool's, a graph's, or invalid. */
CUresult cuMemFree_v2(CUdeviceptr address)
{
    struct entry entry;
    bool was_booked = books_release(BOOK_ADDRESSES, address, &entry);
    CUresult result = cuda()->cuMemFree_v2(address);
    if (result != CUDA_SUCCESS && was_booked)
        books_add(entry);
    return result;
}

static CUresult free_at_once(CUdeviceptr address)
{
    CUstreamCaptureMode mode = capture_relax();
    CUresult result = cuda()->cuMemFree_v2(address);
    capture_restore(mode);
    return result;
}

static CUresult free_async(CUresult (*driver_free)(CUdeviceptr, CUstream), CUdeviceptr address, CUstream stream)
{
    struct entry entry;
    bool was_booked = books_release(BOOK_ADDRESSES, address, &entry);
    CUresult result = driver_free(address, stream);
    /* A stream can free plain memory, but not the managed memory that has replaced it. */
    if (result != CUDA_SUCCESS && was_booked && entry.replaces_plain && stream_wait(stream))
        result = free_at_once(address);
    /* The books lack the addresses of graphs. */
    if (result == CUDA_SUCCESS && (was_booked ? entry.counter == COUNTER_RESIDENT : caches_has_graphs()))
        releases_note(stream);
    if (result != CUDA_SUCCESS && was_booked)
        books_add(entry);
    return result;
}

CUresult cuMemFreeAsync(CUdeviceptr address, CUstream stream)
{
    return free_async(cuda()->cuMemFreeAsync, address, stream);
}

CUresult cuMemFreeAsync_ptsz(CUdeviceptr address, CUstream stream)
{
    return free_async(cuda()->cuMemFreeAsync_ptsz, address, stream_per_thread(stream));
}
