/* The hooks of the functions that outdate what a pacer knows: they change a graph's kernels, or destroy a green context. */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "pacing/pacers.h"

/* Returns `result`, which is that of the driver's change. */
static CUresult note_change(CUgraphExec graph, CUresult result)
{
    if (result == CUDA_SUCCESS)
        pacers_drop_price(prices_key_of_graph(graph));
    return result;
}

CUresult cuGraphExecUpdate(CUgraphExec graph, CUgraph source, CUgraphNode *error_node, CUgraphExecUpdateResult *outcome)
{
    return note_change(graph, cuda()->cuGraphExecUpdate(graph, source, error_node, outcome));
}

CUresult cuGraphExecUpdate_v2(CUgraphExec graph, CUgraph source, CUgraphExecUpdateResultInfo *outcome)
{
    return note_change(graph, cuda()->cuGraphExecUpdate_v2(graph, source, outcome));
}

CUresult cuGraphExecKernelNodeSetParams(CUgraphExec graph, CUgraphNode node, const CUDA_KERNEL_NODE_PARAMS_v1 *parameters)
{
    return note_change(graph, cuda()->cuGraphExecKernelNodeSetParams(graph, node, parameters));
}

CUresult cuGraphExecKernelNodeSetParams_v2(CUgraphExec graph, CUgraphNode node, const CUDA_KERNEL_NODE_PARAMS_v2 *parameters)
{
    return note_change(graph, cuda()->cuGraphExecKernelNodeSetParams_v2(graph, node, parameters));
}

CUresult cuGraphExecChildGraphNodeSetParams(CUgraphExec graph, CUgraphNode node, CUgraph child)
{
    return note_change(graph, cuda()->cuGraphExecChildGraphNodeSetParams(graph, node, child));
}

CUresult cuGraphExecNodeSetParams(CUgraphExec graph, CUgraphNode node, CUgraphNodeParams *parameters)
{
    return note_change(graph, cuda()->cuGraphExecNodeSetParams(graph, node, parameters));
}

CUresult cuGraphNodeSetEnabled(CUgraphExec graph, CUgraphNode node, unsigned is_enabled)
{
    return note_change(graph, cuda()->cuGraphNodeSetEnabled(graph, node, is_enabled));
}

/* cuda.h does not say that events end with a green context, and its streams do not. So they are destroyed before it. */
CUresult cuGreenCtxDestroy(CUgreenCtx green)
{
    CUcontext context = nullptr;
    if (cuda()->cuCtxFromGreenCtx(&context, green) == CUDA_SUCCESS)
        pacers_release_context(context);
    return cuda()->cuGreenCtxDestroy(green);
}
