/* The driver's functions that the library wraps or calls. It knows no others.
 *
 * Each list applies X to a function's exported name and the types of its parameters. The tables of the driver's functions, the
 * hooks' prototypes and the answers of cuGetProcAddress all follow from these lists.
 */
#pragma once

#include "driver/memory_functions.h"
#include "driver/pacing_functions.h"

#define CUDA_HOOKS(X) \
    X(cuInit, unsigned) \
    X(cuGetProcAddress, const char *, void **, int, cuuint64_t) \
    X(cuGetProcAddress_v2, const char *, void **, int, cuuint64_t, CUdriverProcAddressQueryResult *) \
    MEMORY_CUDA_HOOKS(X) \
    PACING_CUDA_HOOKS(X)

#define CUDA_CALLS(X) \
    X(cuCtxGetCurrent, CUcontext *) \
    X(cuCtxGetDevice, CUdevice *) \
    X(cuCtxPopCurrent_v2, CUcontext *) \
    X(cuCtxPushCurrent_v2, CUcontext) \
    X(cuDeviceGetUuid_v2, CUuuid *, CUdevice) \
    X(cuStreamGetCtx, CUstream, CUcontext *) \
    X(cuStreamIsCapturing, CUstream, CUstreamCaptureStatus *) \
    X(cuThreadExchangeStreamCaptureMode, CUstreamCaptureMode *) \
    MEMORY_CUDA_CALLS(X) \
    PACING_CUDA_CALLS(X)

#define NVML_HOOKS(X) MEMORY_NVML_HOOKS(X)

#define NVML_CALLS(X) \
    X(nvmlInitWithFlags, unsigned) \
    X(nvmlDeviceGetHandleByUUID, const char *, nvmlDevice_t *) \
    MEMORY_NVML_CALLS(X) \
    PACING_NVML_CALLS(X)
