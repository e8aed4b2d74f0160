/* The hooks for CUDA arrays. The driver pads an array as it likes, so the least size is reserved, and the real one confirmed. */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "system/sizes.h"
#include "usage/admission.h"
#include "usage/books.h"

/* Generous bounds. They decide only whether NVML is asked. */
enum { MAX_ELEMENT_BYTES = 16, MAX_ROW_PADDING_BYTES = 512, MAX_PADDING_ROWS = 256, MAX_PADDING_PLANES = 32, MIPMAP_FACTOR = 2 };

struct creation {
    struct share share;
    uint64_t least_bytes;
    uint64_t most_bytes;
};

/* Compressed and video formats count as nothing until they are measured. */
static uint64_t least_channel_bytes(CUarray_format format)
{
    switch (format) {
    case CU_AD_FORMAT_UNSIGNED_INT8:
    case CU_AD_FORMAT_SIGNED_INT8:
        return 1;
    case CU_AD_FORMAT_UNSIGNED_INT16:
    case CU_AD_FORMAT_SIGNED_INT16:
    case CU_AD_FORMAT_HALF:
        return 2;
    case CU_AD_FORMAT_UNSIGNED_INT32:
    case CU_AD_FORMAT_SIGNED_INT32:
    case CU_AD_FORMAT_FLOAT:
        return 4;
    default:
        return 0;
    }
}

/* A height or depth of 0 means that the array has fewer dimensions. */
static uint64_t least_bytes_of(const CUDA_ARRAY3D_DESCRIPTOR *shape)
{
    uint64_t elements = size_product(shape->Width, size_product(size_max(shape->Height, 1), size_max(shape->Depth, 1)));
    return size_product(elements, least_channel_bytes(shape->Format) * shape->NumChannels);
}

static uint64_t most_bytes_of(const CUDA_ARRAY3D_DESCRIPTOR *shape)
{
    uint64_t row_bytes = size_sum(size_product(shape->Width, MAX_ELEMENT_BYTES), MAX_ROW_PADDING_BYTES);
    uint64_t rows = shape->Height == 0 ? 1 : size_sum(shape->Height, MAX_PADDING_ROWS);
    uint64_t planes = shape->Depth == 0 ? 1 : size_sum(shape->Depth, MAX_PADDING_PLANES);
    return size_product(size_product(row_bytes, MIPMAP_FACTOR), size_product(rows, planes));
}

/* A sparse or deferred array gets its memory later, from cuMemCreate. The driver rejects a missing shape. */
static bool takes_memory(const CUDA_ARRAY3D_DESCRIPTOR *shape)
{
    return shape != nullptr && (shape->Flags & (CUDA_ARRAY3D_SPARSE | CUDA_ARRAY3D_DEFERRED_MAPPING)) == 0;
}

static CUresult begin(const CUDA_ARRAY3D_DESCRIPTOR *shape, struct creation *creation)
{
    creation->least_bytes = least_bytes_of(shape);
    creation->most_bytes = most_bytes_of(shape);
    RETURN_ON_ERROR(share_of_current_context(&creation->share));
    RETURN_ON_ERROR(admission_reserve(&creation->share, creation->least_bytes, ALLOW_IMMOVABLE));
    admission_begin_trial(&creation->share);
    return CUDA_SUCCESS;
}

/* `array` is nullptr if the driver has failed. Returns false if the caller must destroy it. */
static bool finish(const struct creation *creation, const void *array)
{
    if (array != nullptr)
        books_add(books_entry(&creation->share, BOOK_ARRAYS, (uintptr_t)array, creation->least_bytes));
    admission_end(&creation->share, creation->least_bytes);
    return array == nullptr || admission_confirm(&creation->share, creation->most_bytes, ALLOW_IMMOVABLE);
}

static CUresult finish_array(const struct creation *creation, CUresult result, CUarray *array)
{
    if (!finish(creation, result == CUDA_SUCCESS ? *array : nullptr)) {
        cuArrayDestroy(*array);
        *array = nullptr;
        result = CUDA_ERROR_OUT_OF_MEMORY;
    }
    admission_end_trial(&creation->share);
    return result;
}

CUresult cuArrayCreate_v2(CUarray *array, const CUDA_ARRAY_DESCRIPTOR *flat)
{
    if (flat == nullptr)
        return cuda()->cuArrayCreate_v2(array, flat);
    CUDA_ARRAY3D_DESCRIPTOR shape = {
        .Width = flat->Width, .Height = flat->Height, .Format = flat->Format, .NumChannels = flat->NumChannels};
    struct creation creation;
    RETURN_ON_ERROR(begin(&shape, &creation));
    return finish_array(&creation, cuda()->cuArrayCreate_v2(array, flat), array);
}

CUresult cuArray3DCreate_v2(CUarray *array, const CUDA_ARRAY3D_DESCRIPTOR *shape)
{
    if (!takes_memory(shape))
        return cuda()->cuArray3DCreate_v2(array, shape);
    struct creation creation;
    RETURN_ON_ERROR(begin(shape, &creation));
    return finish_array(&creation, cuda()->cuArray3DCreate_v2(array, shape), array);
}

CUresult cuMipmappedArrayCreate(CUmipmappedArray *array, const CUDA_ARRAY3D_DESCRIPTOR *shape, unsigned levels)
{
    if (!takes_memory(shape))
        return cuda()->cuMipmappedArrayCreate(array, shape, levels);
    struct creation creation;
    RETURN_ON_ERROR(begin(shape, &creation));
    CUresult result = cuda()->cuMipmappedArrayCreate(array, shape, levels);
    if (!finish(&creation, result == CUDA_SUCCESS ? *array : nullptr)) {
        cuMipmappedArrayDestroy(*array);
        *array = nullptr;
        result = CUDA_ERROR_OUT_OF_MEMORY;
    }
    admission_end_trial(&creation.share);
    return result;
}

CUresult cuArrayDestroy(CUarray array)
{
    books_release(BOOK_ARRAYS, (uintptr_t)array, &(struct entry){0});
    return cuda()->cuArrayDestroy(array);
}

CUresult cuMipmappedArrayDestroy(CUmipmappedArray array)
{
    books_release(BOOK_ARRAYS, (uintptr_t)array, &(struct entry){0});
    return cuda()->cuMipmappedArrayDestroy(array);
}
