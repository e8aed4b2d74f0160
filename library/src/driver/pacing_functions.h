/* The driver's functions for the compute limit. driver/functions.h explains the lists. */
#pragma once

#include "driver/cuda_types.h"
#include "driver/nvml_types.h"
#include "driver/pacing_types.h"

/* A function, the three sizes of its grid and of its blocks, its shared memory, its stream and its arguments. */
#define KERNEL_TYPES CUfunction, unsigned, unsigned, unsigned, unsigned, unsigned, unsigned, unsigned, CUstream, void **

#define PACING_CUDA_HOOKS(X) \
    X(cuGraphLaunch, CUgraphExec, CUstream) \
    X(cuGraphLaunch_ptsz, CUgraphExec, CUstream) \
    X(cuGreenCtxDestroy, CUgreenCtx) \
    X(cuLaunchCooperativeKernel, KERNEL_TYPES) \
    X(cuLaunchCooperativeKernel_ptsz, KERNEL_TYPES) \
    X(cuLaunchKernel, KERNEL_TYPES, void **) \
    X(cuLaunchKernel_ptsz, KERNEL_TYPES, void **) \
    X(cuLaunchKernelEx, const CUlaunchConfig *, CUfunction, void **, void **) \
    X(cuLaunchKernelEx_ptsz, const CUlaunchConfig *, CUfunction, void **, void **) \
    X(cuCtxSynchronize, void) \
    X(cuCtxSynchronize_v2, CUcontext) \
    X(cuEventElapsedTime, float *, CUevent, CUevent) \
    X(cuEventElapsedTime_v2, float *, CUevent, CUevent) \
    X(cuEventRecord, CUevent, CUstream) \
    X(cuEventRecord_ptsz, CUevent, CUstream) \
    X(cuEventRecordWithFlags, CUevent, CUstream, unsigned) \
    X(cuEventRecordWithFlags_ptsz, CUevent, CUstream, unsigned) \
    X(cuEventSynchronize, CUevent) \
    X(cuMemcpyDtoH_v2, void *, CUdeviceptr, size_t) \
    X(cuMemcpyDtoH_v2_ptds, void *, CUdeviceptr, size_t) \
    X(cuLaunchHostFunc, CUstream, CUhostFn, void *) \
    X(cuLaunchHostFunc_ptsz, CUstream, CUhostFn, void *) \
    X(cuLaunchHostFunc_v2, CUstream, CUhostFn, void *, unsigned) \
    X(cuLaunchHostFunc_v2_ptsz, CUstream, CUhostFn, void *, unsigned) \
    X(cuMemcpy2DAsync_v2, const CUDA_MEMCPY2D *, CUstream) \
    X(cuMemcpy2DAsync_v2_ptsz, const CUDA_MEMCPY2D *, CUstream) \
    X(cuMemcpyAsync, CUdeviceptr, CUdeviceptr, size_t, CUstream) \
    X(cuMemcpyAsync_ptsz, CUdeviceptr, CUdeviceptr, size_t, CUstream) \
    X(cuMemcpyDtoHAsync_v2, void *, CUdeviceptr, size_t, CUstream) \
    X(cuMemcpyDtoHAsync_v2_ptsz, void *, CUdeviceptr, size_t, CUstream) \
    X(cuMemcpyHtoDAsync_v2, CUdeviceptr, const void *, size_t, CUstream) \
    X(cuMemcpyHtoDAsync_v2_ptsz, CUdeviceptr, const void *, size_t, CUstream) \
    X(cuStreamSynchronize, CUstream) \
    X(cuStreamSynchronize_ptsz, CUstream) \
    X(cuStreamWaitEvent, CUstream, CUevent, unsigned) \
    X(cuStreamWaitEvent_ptsz, CUstream, CUevent, unsigned)

#define PACING_CUDA_CALLS(X) \
    X(cuCtxFromGreenCtx, CUcontext *, CUgreenCtx) \
    X(cuCtxGetId, CUcontext, unsigned long long *) \
    X(cuEventCreate, CUevent *, unsigned) \
    X(cuEventDestroy_v2, CUevent)

#define PACING_NVML_CALLS(X) \
    X(nvmlDeviceGetProcessUtilization, nvmlDevice_t, nvmlProcessUtilizationSample_t *, unsigned *, unsigned long long) \
    X(nvmlDeviceGetProcessesUtilizationInfo, nvmlDevice_t, nvmlProcessesUtilizationInfo_t *) \
    X(nvmlDeviceGetSamples, nvmlDevice_t, nvmlSamplingType_t, unsigned long long, nvmlValueType_t *, unsigned *, nvmlSample_t *)
