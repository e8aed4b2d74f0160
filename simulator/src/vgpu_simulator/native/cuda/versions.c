/* Further versions of the functions that other files model. Each translates its arguments. Source: cuda.h. */
#include "driver.h"

#include <string.h>

#define SAME_AS_V2(name, type)  \
    CUresult name##_v2(type);   \
    EXPORT CUresult name(type argument) { return name##_v2(argument); }

SAME_AS_V2(cuCtxDestroy, CUcontext)
SAME_AS_V2(cuCtxPopCurrent, CUcontext *)
SAME_AS_V2(cuCtxPushCurrent, CUcontext)
SAME_AS_V2(cuDevicePrimaryCtxRelease, CUdevice)
SAME_AS_V2(cuDevicePrimaryCtxReset, CUdevice)
SAME_AS_V2(cuEventDestroy, CUevent)
SAME_AS_V2(cuStreamDestroy, CUstream)

CUresult cuEventRecord(CUevent, CUstream);
CUresult cuGraphAddKernelNode(CUgraphNode *, CUgraph, const CUgraphNode *, size_t, const CUDA_KERNEL_NODE_PARAMS_v1 *);
CUresult cuGraphAddNode_v2(CUgraphNode *, CUgraph, const CUgraphNode *, const void *, size_t, CUgraphNodeParams *);
CUresult cuGraphExecUpdate_v2(CUgraphExec, CUgraph, CUgraphExecUpdateResultInfo *);
CUresult cuGraphInstantiateWithFlags(CUgraphExec *, CUgraph, unsigned long long);
CUresult cuGraphInstantiateWithParams(CUgraphExec *, CUgraph, CUDA_GRAPH_INSTANTIATE_PARAMS *);
CUresult cuGraphKernelNodeGetParams(CUgraphNode, CUDA_KERNEL_NODE_PARAMS_v1 *);
CUresult cuMemcpyHtoDAsync_v2(CUdeviceptr, const void *, size_t, CUstream);

/* The mock's graphs have no nodes for events, which the only flag asks for. */
EXPORT CUresult cuEventRecordWithFlags(CUevent event, CUstream stream, unsigned flags)
{
    return flags == 0 ? cuEventRecord(event, stream) : CUDA_ERROR_NOT_SUPPORTED;
}
EXPORT PER_THREAD(cuEventRecordWithFlags, (CUevent event, CUstream stream, unsigned flags), event, stream, flags)

EXPORT CUresult cuGraphAddKernelNode_v2(CUgraphNode *node, CUgraph graph, const CUgraphNode *dependencies, size_t count,
                                        const CUDA_KERNEL_NODE_PARAMS_v2 *kernel)
{
    REQUIRE_VALUE(kernel != NULL);
    CUDA_KERNEL_NODE_PARAMS_v1 first;
    memcpy(&first, kernel, sizeof first);
    first.func = kernel->func ?: (CUfunction)kernel->kern;
    return cuGraphAddKernelNode(node, graph, dependencies, count, &first);
}

EXPORT CUresult cuGraphKernelNodeGetParams_v2(CUgraphNode node, CUDA_KERNEL_NODE_PARAMS_v2 *kernel)
{
    CUDA_KERNEL_NODE_PARAMS_v1 first;
    REQUIRE_VALUE(kernel != NULL);
    REQUIRE(cuGraphKernelNodeGetParams(node, &first));
    *kernel = (CUDA_KERNEL_NODE_PARAMS_v2){0};
    memcpy(kernel, &first, sizeof first);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphAddNode(CUgraphNode *node, CUgraph graph, const CUgraphNode *dependencies, size_t count,
                               CUgraphNodeParams *parameters)
{
    return cuGraphAddNode_v2(node, graph, dependencies, NULL, count, parameters);
}

EXPORT CUresult cuGraphAddNode_v3(CUgraphNode *node, CUgraph graph, const CUgraphNode *dependencies, const void *edges, size_t count,
                                  CUgraphNodeParams *parameters)
{
    return cuGraphAddNode_v2(node, graph, dependencies, edges, count, parameters);
}

EXPORT CUresult cuGraphExecUpdate(CUgraphExec executable, CUgraph graph, CUgraphNode *error_node, CUgraphExecUpdateResult *outcome)
{
    CUgraphExecUpdateResultInfo info = {0};
    REQUIRE_VALUE(error_node != NULL && outcome != NULL);
    CUresult status = cuGraphExecUpdate_v2(executable, graph, &info);
    *error_node = info.errorNode;
    *outcome = info.result;
    return status;
}

EXPORT CUresult cuGraphInstantiate_v2(CUgraphExec *executable, CUgraph graph, CUgraphNode *error_node, char *log, size_t log_bytes)
{
    if (error_node != NULL)
        *error_node = NULL;
    if (log != NULL && log_bytes > 0)
        log[0] = '\0';
    return cuGraphInstantiateWithFlags(executable, graph, 0);
}

EXPORT CUresult cuGraphInstantiate(CUgraphExec *executable, CUgraph graph, CUgraphNode *error_node, char *log, size_t log_bytes)
{
    return cuGraphInstantiate_v2(executable, graph, error_node, log, log_bytes);
}

EXPORT CUresult cuGraphInstantiateWithParams_ptsz(CUgraphExec *executable, CUgraph graph, CUDA_GRAPH_INSTANTIATE_PARAMS *parameters)
{
    REQUIRE_VALUE(parameters != NULL);
    CUstream given = parameters->hUploadStream;
    parameters->hUploadStream = given ?: CU_STREAM_PER_THREAD;
    CUresult status = cuGraphInstantiateWithParams(executable, graph, parameters);
    parameters->hUploadStream = given;
    return status;
}

EXPORT PER_THREAD(cuMemcpyHtoDAsync_v2, (CUdeviceptr to, const void *from, size_t bytes, CUstream stream), to, from, bytes, stream)
