/* The hooks that create, update and destroy an executable graph. They record what its launches must check. */
#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/streams.h"
#include "memory/graphs.h"
#include "system/sizes.h"
#include "usage/admission.h"

/* What an executable graph takes on the GPU for each kernel. */
enum { KERNEL_NODE_BYTES = 8 * 1024 };

struct change {
    struct graph_needs needs;
    struct stacks stacks;
    struct share share;
    uint64_t reserved_bytes; /* for a new executable graph itself */
};

/* cuda.h does not say whether the driver enlarges the stacks when it gets a kernel or at the launch, so both are checked. */
static CUresult begin_update(CUgraph graph, struct change *change)
{
    CUstreamCaptureMode mode = capture_relax();
    *change = (struct change){.needs = graph_needs_find(graph)};
    capture_restore(mode);
    return graphs_reserve_stacks(&change->needs, nullptr, &change->stacks);
}

/* One graph is small, but a program can have thousands. The estimate stays within the tolerance, so it denies nothing that fits.
 */
static CUresult begin(CUgraph graph, struct change *change)
{
    RETURN_ON_ERROR(begin_update(graph, change));
    if (share_of_current_context(&change->share) != CUDA_SUCCESS)
        return CUDA_SUCCESS;
    change->reserved_bytes = size_min(size_product(change->needs.kernel_count, KERNEL_NODE_BYTES), TOLERATED_BYTES);
    CUresult result = admission_reserve(&change->share, change->reserved_bytes, ALLOW_TOLERATED);
    if (result != CUDA_SUCCESS)
        stacks_cancel(&change->stacks);
    return result;
}

static CUresult finish(const struct change *change, CUresult result, CUgraphExec *executable)
{
    stacks_cancel(&change->stacks);
    if (change->reserved_bytes > 0)
        admission_end(&change->share, change->reserved_bytes);
    if (result != CUDA_SUCCESS || graphs_remember(*executable, &change->needs))
        return result;
    cuda()->cuGraphExecDestroy(*executable);
    *executable = nullptr;
    return CUDA_ERROR_OUT_OF_MEMORY;
}

CUresult cuGraphInstantiate(CUgraphExec *executable, CUgraph graph, CUgraphNode *error_node, char *log, size_t log_bytes)
{
    struct change change;
    RETURN_ON_ERROR(begin(graph, &change));
    return finish(&change, cuda()->cuGraphInstantiate(executable, graph, error_node, log, log_bytes), executable);
}

CUresult cuGraphInstantiate_v2(CUgraphExec *executable, CUgraph graph, CUgraphNode *error_node, char *log, size_t log_bytes)
{
    struct change change;
    RETURN_ON_ERROR(begin(graph, &change));
    return finish(&change, cuda()->cuGraphInstantiate_v2(executable, graph, error_node, log, log_bytes), executable);
}

CUresult cuGraphInstantiateWithFlags(CUgraphExec *executable, CUgraph graph, unsigned long long flags)
{
    struct change change;
    RETURN_ON_ERROR(begin(graph, &change));
    return finish(&change, cuda()->cuGraphInstantiateWithFlags(executable, graph, flags), executable);
}

typedef CUresult instantiate_function(CUgraphExec *, CUgraph, CUDA_GRAPH_INSTANTIATE_PARAMS *);

/* Only this way to instantiate a graph can also upload it. That upload is made separately, so that it can be undone. */
static CUresult instantiate_and_upload(instantiate_function *instantiate, CUgraphExec *executable, CUgraph graph,
                                       CUDA_GRAPH_INSTANTIATE_PARAMS *parameters, CUstream stream)
{
    struct change change;
    RETURN_ON_ERROR(begin(graph, &change));
    cuuint64_t upload_flag = change.needs.count > 0 ? parameters->flags & CUDA_GRAPH_INSTANTIATE_FLAG_UPLOAD : 0;
    parameters->flags &= ~upload_flag;
    CUresult result = finish(&change, instantiate(executable, graph, parameters), executable);
    parameters->flags |= upload_flag;
    if (result != CUDA_SUCCESS || upload_flag == 0)
        return result;
    result = cuGraphUpload(*executable, stream);
    if (result != CUDA_SUCCESS) {
        cuGraphExecDestroy(*executable);
        *executable = nullptr;
    }
    return result;
}

static CUresult report(CUDA_GRAPH_INSTANTIATE_PARAMS *parameters, CUresult result)
{
    if (result == CUDA_ERROR_OUT_OF_MEMORY || result == CUDA_ERROR_NOT_PERMITTED)
        parameters->result_out = CUDA_GRAPH_INSTANTIATE_ERROR;
    return result;
}

CUresult cuGraphInstantiateWithParams(CUgraphExec *executable, CUgraph graph, CUDA_GRAPH_INSTANTIATE_PARAMS *parameters)
{
    instantiate_function *instantiate = cuda()->cuGraphInstantiateWithParams;
    if (parameters == nullptr)
        return instantiate(executable, graph, parameters);
    return report(parameters, instantiate_and_upload(instantiate, executable, graph, parameters, parameters->hUploadStream));
}

CUresult cuGraphInstantiateWithParams_ptsz(CUgraphExec *executable, CUgraph graph, CUDA_GRAPH_INSTANTIATE_PARAMS *parameters)
{
    instantiate_function *instantiate = cuda()->cuGraphInstantiateWithParams_ptsz;
    if (parameters == nullptr)
        return instantiate(executable, graph, parameters);
    CUstream stream = stream_per_thread(parameters->hUploadStream);
    return report(parameters, instantiate_and_upload(instantiate, executable, graph, parameters, stream));
}

/* Without memory for the record, the graph's launches are not checked. The driver cannot take an update back. */
static CUresult finish_update(const struct change *change, CUresult result, CUgraphExec executable)
{
    stacks_cancel(&change->stacks);
    if (result == CUDA_SUCCESS)
        graphs_remember(executable, &change->needs);
    return result;
}

CUresult cuGraphExecUpdate(CUgraphExec executable, CUgraph graph, CUgraphNode *error_node, CUgraphExecUpdateResult *outcome)
{
    struct change change;
    CUresult result = begin_update(graph, &change);
    if (result == CUDA_SUCCESS)
        return finish_update(&change, cuda()->cuGraphExecUpdate(executable, graph, error_node, outcome), executable);
    if (outcome != nullptr)
        *outcome = CU_GRAPH_EXEC_UPDATE_ERROR;
    return result;
}

CUresult cuGraphExecUpdate_v2(CUgraphExec executable, CUgraph graph, CUgraphExecUpdateResultInfo *outcome)
{
    struct change change;
    CUresult result = begin_update(graph, &change);
    if (result == CUDA_SUCCESS)
        return finish_update(&change, cuda()->cuGraphExecUpdate_v2(executable, graph, outcome), executable);
    if (outcome != nullptr)
        *outcome = (CUgraphExecUpdateResultInfo){.result = CU_GRAPH_EXEC_UPDATE_ERROR};
    return result;
}

/* Another thread can get the same handle at once, so it is forgotten beforehand. Only an invalid one makes the driver fail. */
CUresult cuGraphExecDestroy(CUgraphExec executable)
{
    graphs_forget(executable);
    return cuda()->cuGraphExecDestroy(executable);
}
