/* Conventions of the CUDA driver API that the mock follows. */
#ifndef VGPU_CUDA_CALLS_H
#define VGPU_CUDA_CALLS_H

#include "abi.h"

/* Returns `error`. If `function` is one of the API, it also adds an entry to the driver's error log. */
CUresult log_failure(const char *function, CUresult error);

#define REQUIRE(call)                              \
    do {                                           \
        CUresult status_ = (call);                 \
        if (status_ != CUDA_SUCCESS)               \
            return log_failure(__func__, status_); \
    } while (0)

/* Defines NAME_ptsz, in which the null stream is the calling thread's own. The parameter must be called `stream`. */
#define PER_THREAD(name, parameters, ...)                        \
    CUresult name##_ptsz parameters                              \
    {                                                            \
        stream = stream == NULL ? CU_STREAM_PER_THREAD : stream; \
        return name(__VA_ARGS__);                                \
    }

/* Saturates, so that an absurd size is out of memory rather than small. */
static inline size_t product(size_t a, size_t b)
{
    return b != 0 && a > SIZE_MAX / b ? SIZE_MAX : a * b;
}

static inline size_t pitch_of(size_t width)
{
    return product(width / 512 + (width % 512 != 0), 512);
}

/* 0 for an invalid descriptor. A height or depth of 0 means that the array has fewer dimensions. The depth of a 3D array is padded
 * to a multiple of 16. Source: NVIDIA's user-mode driver; an H200 rejected such an array accordingly. */
static inline size_t array_bytes(const CUDA_ARRAY3D_DESCRIPTOR *shape)
{
    static const unsigned char channel_bytes[] = {
        [CU_AD_FORMAT_UNSIGNED_INT8] = 1,  [CU_AD_FORMAT_SIGNED_INT8] = 1,
        [CU_AD_FORMAT_UNSIGNED_INT16] = 2, [CU_AD_FORMAT_SIGNED_INT16] = 2, [CU_AD_FORMAT_HALF] = 2,
        [CU_AD_FORMAT_UNSIGNED_INT32] = 4, [CU_AD_FORMAT_SIGNED_INT32] = 4, [CU_AD_FORMAT_FLOAT] = 4,
    };
    if (shape == NULL || shape->Format >= sizeof channel_bytes || shape->NumChannels == 3 || shape->NumChannels > 4)
        return 0;
    size_t planes = shape->Depth == 0 ? 1 : product((shape->Depth - 1) / 16 + 1, 16);
    size_t elements = product(product(shape->Width, shape->Height ?: 1), planes);
    return product(elements, shape->NumChannels * channel_bytes[shape->Format]);
}

#endif
