/* The driver's functions for the memory limit. driver/functions.h explains the lists. */
#pragma once

#include "driver/cuda_types.h"
#include "driver/nvml_types.h"

/* The options of the compiler and of the library, each with their values and their count. */
#define LIBRARY_OPTION_TYPES CUjit_option *, void **, unsigned, CUlibraryOption *, void **, unsigned

#define MEMORY_CUDA_HOOKS(X) \
    X(cuArray3DCreate_v2, CUarray *, const CUDA_ARRAY3D_DESCRIPTOR *) \
    X(cuArrayCreate_v2, CUarray *, const CUDA_ARRAY_DESCRIPTOR *) \
    X(cuArrayDestroy, CUarray) \
    X(cuCtxCreate_v2, CUcontext *, unsigned, CUdevice) \
    X(cuCtxCreate_v3, CUcontext *, CUexecAffinityParam *, int, unsigned, CUdevice) \
    X(cuCtxCreate_v4, CUcontext *, CUctxCreateParams *, unsigned, CUdevice) \
    X(cuCtxDestroy, CUcontext) \
    X(cuCtxDestroy_v2, CUcontext) \
    X(cuCtxDetach, CUcontext) \
    X(cuCtxSetLimit, CUlimit, size_t) \
    X(cuDevicePrimaryCtxRelease, CUdevice) \
    X(cuDevicePrimaryCtxRelease_v2, CUdevice) \
    X(cuDevicePrimaryCtxReset, CUdevice) \
    X(cuDevicePrimaryCtxReset_v2, CUdevice) \
    X(cuDevicePrimaryCtxRetain, CUcontext *, CUdevice) \
    X(cuDeviceTotalMem_v2, size_t *, CUdevice) \
    X(cuGraphExecDestroy, CUgraphExec) \
    X(cuGraphExecUpdate, CUgraphExec, CUgraph, CUgraphNode *, CUgraphExecUpdateResult *) \
    X(cuGraphExecUpdate_v2, CUgraphExec, CUgraph, CUgraphExecUpdateResultInfo *) \
    X(cuGraphInstantiate, CUgraphExec *, CUgraph, CUgraphNode *, char *, size_t) \
    X(cuGraphInstantiate_v2, CUgraphExec *, CUgraph, CUgraphNode *, char *, size_t) \
    X(cuGraphInstantiateWithFlags, CUgraphExec *, CUgraph, unsigned long long) \
    X(cuGraphInstantiateWithParams, CUgraphExec *, CUgraph, CUDA_GRAPH_INSTANTIATE_PARAMS *) \
    X(cuGraphInstantiateWithParams_ptsz, CUgraphExec *, CUgraph, CUDA_GRAPH_INSTANTIATE_PARAMS *) \
    X(cuGraphUpload, CUgraphExec, CUstream) \
    X(cuGraphUpload_ptsz, CUgraphExec, CUstream) \
    X(cuGreenCtxCreate, CUgreenCtx *, CUdevResourceDesc, CUdevice, unsigned) \
    X(cuLibraryEnumerateKernels, CUkernel *, unsigned, CUlibrary) \
    X(cuLibraryGetKernel, CUkernel *, CUlibrary, const char *) \
    X(cuLibraryLoadData, CUlibrary *, const void *, LIBRARY_OPTION_TYPES) \
    X(cuLibraryLoadFromFile, CUlibrary *, const char *, LIBRARY_OPTION_TYPES) \
    X(cuLibraryUnload, CUlibrary) \
    X(cuMemAlloc_v2, CUdeviceptr *, size_t) \
    X(cuMemAllocAsync, CUdeviceptr *, size_t, CUstream) \
    X(cuMemAllocAsync_ptsz, CUdeviceptr *, size_t, CUstream) \
    X(cuMemAllocFromPoolAsync, CUdeviceptr *, size_t, CUmemoryPool, CUstream) \
    X(cuMemAllocFromPoolAsync_ptsz, CUdeviceptr *, size_t, CUmemoryPool, CUstream) \
    X(cuMemAllocManaged, CUdeviceptr *, size_t, unsigned) \
    X(cuMemAllocPitch_v2, CUdeviceptr *, size_t *, size_t, size_t, unsigned) \
    X(cuMemCreate, CUmemGenericAllocationHandle *, size_t, const CUmemAllocationProp *, unsigned long long) \
    X(cuMemFree_v2, CUdeviceptr) \
    X(cuMemFreeAsync, CUdeviceptr, CUstream) \
    X(cuMemFreeAsync_ptsz, CUdeviceptr, CUstream) \
    X(cuMemGetInfo_v2, size_t *, size_t *) \
    X(cuMemMap, CUdeviceptr, size_t, size_t, CUmemGenericAllocationHandle, unsigned long long) \
    X(cuMemPoolCreate, CUmemoryPool *, const CUmemPoolProps *) \
    X(cuMemPoolDestroy, CUmemoryPool) \
    X(cuMemRelease, CUmemGenericAllocationHandle) \
    X(cuMemRetainAllocationHandle, CUmemGenericAllocationHandle *, void *) \
    X(cuMemUnmap, CUdeviceptr, size_t) \
    X(cuMipmappedArrayCreate, CUmipmappedArray *, const CUDA_ARRAY3D_DESCRIPTOR *, unsigned) \
    X(cuMipmappedArrayDestroy, CUmipmappedArray) \
    X(cuModuleLoad, CUmodule *, const char *) \
    X(cuModuleLoadData, CUmodule *, const void *) \
    X(cuModuleLoadDataEx, CUmodule *, const void *, unsigned, CUjit_option *, void **) \
    X(cuModuleLoadFatBinary, CUmodule *, const void *) \
    X(cuModuleUnload, CUmodule)

#define MEMORY_CUDA_CALLS(X) \
    X(cuCtxGetLimit, size_t *, CUlimit) \
    X(cuDeviceGetAttribute, int *, CUdevice_attribute, CUdevice) \
    X(cuDeviceGetDefaultMemPool, CUmemoryPool *, CUdevice) \
    X(cuDeviceGetGraphMemAttribute, CUdevice, CUgraphMem_attribute, void *) \
    X(cuDeviceGetMemPool, CUmemoryPool *, CUdevice) \
    X(cuDeviceGraphMemTrim, CUdevice) \
    X(cuDevicePrimaryCtxGetState, CUdevice, unsigned *, int *) \
    X(cuFuncGetAttribute, int *, CUfunction_attribute, CUfunction) \
    X(cuGraphChildGraphNodeGetGraph, CUgraphNode, CUgraph *) \
    X(cuEventQuery, CUevent) \
    X(cuFuncGetName, const char **, CUfunction) \
    X(cuKernelGetFunction, CUfunction *, CUkernel) \
    X(cuKernelGetName, const char **, CUkernel) \
    X(cuGraphGetNodes, CUgraph, CUgraphNode *, size_t *) \
    X(cuGraphKernelNodeGetParams, CUgraphNode, CUDA_KERNEL_NODE_PARAMS_v1 *) \
    X(cuGraphKernelNodeGetParams_v2, CUgraphNode, CUDA_KERNEL_NODE_PARAMS_v2 *) \
    X(cuGraphMemAllocNodeGetParams, CUgraphNode, CUDA_MEM_ALLOC_NODE_PARAMS *) \
    X(cuGraphNodeGetType, CUgraphNode, CUgraphNodeType *) \
    X(cuLibraryGetKernelCount, unsigned *, CUlibrary) \
    X(cuMemPoolGetAttribute, CUmemoryPool, CUmemPool_attribute, void *) \
    X(cuMemPoolTrimTo, CUmemoryPool, size_t) \
    X(cuModuleGetLoadingMode, CUmoduleLoadingMode *) \
    X(cuPointerGetAttribute, void *, CUpointer_attribute, CUdeviceptr)

#define MEMORY_NVML_HOOKS(X) \
    X(nvmlDeviceGetMemoryInfo, nvmlDevice_t, nvmlMemory_t *) \
    X(nvmlDeviceGetMemoryInfo_v2, nvmlDevice_t, nvmlMemory_v2_t *)

/* The lists of processes have their first version, because early 535 drivers changed the size of the later structures. */
#define MEMORY_NVML_CALLS(X) \
    X(nvmlDeviceGetComputeRunningProcesses, nvmlDevice_t, unsigned *, nvmlProcessInfo_v1_t *) \
    X(nvmlDeviceGetGraphicsRunningProcesses, nvmlDevice_t, unsigned *, nvmlProcessInfo_v1_t *) \
    X(nvmlDeviceGetUUID, nvmlDevice_t, char *, unsigned)
