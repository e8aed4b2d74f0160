/* The hooks for virtual memory management. Memory lasts while it has a handle or a mapping, so each is a reference in the books.
 */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/locations.h"
#include "usage/admission.h"
#include "usage/books.h"

CUresult cuMemCreate(CUmemGenericAllocationHandle *handle, size_t bytes, const CUmemAllocationProp *properties,
                     unsigned long long flags)
{
    /* The properties name the device. PyTorch calls this without a context. */
    CUdevice device = properties == nullptr ? NO_DEVICE : location_device(properties->type, properties->location);
    if (device == NO_DEVICE)
        return cuda()->cuMemCreate(handle, bytes, properties, flags);
    struct share share;
    RETURN_ON_ERROR(share_of_device(device, &share));
    RETURN_ON_ERROR(admission_reserve(&share, bytes, ALLOW_IMMOVABLE));
    CUresult result = cuda()->cuMemCreate(handle, bytes, properties, flags);
    if (result == CUDA_SUCCESS) {
        struct entry entry = books_entry(&share, BOOK_PHYSICAL, *handle, bytes);
        entry.context = nullptr; /* It outlives every context. */
        books_add(entry);
    }
    admission_end(&share, bytes);
    return result;
}

CUresult cuMemRetainAllocationHandle(CUmemGenericAllocationHandle *handle, void *address)
{
    RETURN_ON_ERROR(cuda()->cuMemRetainAllocationHandle(handle, address));
    books_retain(BOOK_PHYSICAL, *handle);
    return CUDA_SUCCESS;
}

CUresult cuMemRelease(CUmemGenericAllocationHandle handle)
{
    books_release(BOOK_PHYSICAL, handle, &(struct entry){0});
    return cuda()->cuMemRelease(handle);
}

/* Mappings of imported memory get an entry too, so that cuMemUnmap can step over them. */
CUresult cuMemMap(CUdeviceptr address, size_t bytes, size_t offset, CUmemGenericAllocationHandle handle, unsigned long long flags)
{
    RETURN_ON_ERROR(cuda()->cuMemMap(address, bytes, offset, handle, flags));
    books_retain(BOOK_PHYSICAL, handle);
    books_add((struct entry){.book = BOOK_MAPPINGS, .key = address, .mapping = {handle, bytes}});
    return CUDA_SUCCESS;
}

/* A range can consist of several mappings. */
CUresult cuMemUnmap(CUdeviceptr address, size_t bytes)
{
    struct entry entry;
    for (CUdeviceptr next = address; next - address < bytes && books_release(BOOK_MAPPINGS, next, &entry);) {
        next += entry.mapping.bytes;
        books_release(BOOK_PHYSICAL, entry.mapping.handle, &entry);
    }
    return cuda()->cuMemUnmap(address, bytes);
}
