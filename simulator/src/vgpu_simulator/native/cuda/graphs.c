/* Graphs of kernels, copies, allocations, frees and child graphs, which run in the order of their creation.
 *
 * An allocation gets its address when its node is added, and its memory at the upload or launch. It may get the address of one
 * that the graph has freed, which the quirk "graph-addresses-never-reused" prevents. Source: the CUDA Programming Guide, "Graph
 * Memory Nodes". The stacks of its kernels grow at the launch, or at the instantiation with the quirk "stacks-grow-early".
 *
 * An executable graph takes 8.3 MiB for 1,000 kernels. Source: observed with NVIDIA's user-mode driver.
 */
#include "driver.h"

#include <string.h>

enum { KERNEL_NODE_BYTES = 8704 };

struct CUgraph_st {
    CUgraphNode first, last;
    size_t count;
};

struct CUgraphExec_st {
    CUcontext context;
    unsigned long long context_id;
    int64_t bytes;
    bool frees_at_launch;
    size_t count;
    struct CUgraphNode_st steps[];
};

CUgraph graph_new(void)
{
    return object_new(GRAPH, sizeof(struct CUgraph_st));
}

CUgraphNode graph_append(CUgraph graph, struct CUgraphNode_st step)
{
    CUgraphNode node = object_new(NODE, sizeof *node);
    *node = step;
    *(graph->last == NULL ? &graph->first : &graph->last->next) = node;
    graph->count++;
    return graph->last = node;
}

void graph_delete(CUgraph graph)
{
    for (CUgraphNode node = graph->first, next; node != NULL; node = next) {
        next = node->next;
        if (node->child != NULL)
            graph_delete(node->child);
        object_free(NODE, node);
    }
    object_free(GRAPH, graph);
}

/* Returns a block that the graph has allocated and freed, and that is large enough, or NULL. */
static struct block *find_freed(CUgraph graph, size_t bytes, CUdevice ordinal)
{
    for (CUgraphNode node = graph->first; node != NULL; node = node->next) {
        struct block *block = node->type == CU_GRAPH_NODE_TYPE_MEM_ALLOC ? block_at(node->address) : NULL;
        if (block == NULL || block->bytes < bytes || block->graph_device != ordinal)
            continue;
        bool is_freed = false;
        for (CUgraphNode later = node->next; later != NULL; later = later->next)
            if (later->address == node->address && later->type >= CU_GRAPH_NODE_TYPE_MEM_ALLOC)
                is_freed = later->type == CU_GRAPH_NODE_TYPE_MEM_FREE;
        if (is_freed)
            return block;
    }
    return NULL;
}

CUresult graph_reserve(CUgraph graph, size_t bytes, CUdevice ordinal, CUdeviceptr *address)
{
    struct block *block = has_quirk("graph-addresses-never-reused") ? NULL : find_freed(graph, bytes, ordinal);
    if (block == NULL && (block = block_new(BLOCK, bytes)) == NULL)
        return CUDA_ERROR_OUT_OF_MEMORY;
    block->is_of_graph = true;
    block->graph_device = ordinal;
    *address = block->address;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphCreate(CUgraph *graph, unsigned flags)
{
    ENTER(graph != NULL && flags == 0);
    *graph = graph_new();
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphDestroy(CUgraph graph)
{
    ENTER(object_exists(GRAPH, graph));
    graph_delete(graph);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphAddMemAllocNode(CUgraphNode *node, CUgraph graph, const CUgraphNode *dependencies, size_t count,
                                       CUDA_MEM_ALLOC_NODE_PARAMS *request)
{
    ENTER(node != NULL && object_exists(GRAPH, graph) && (dependencies != NULL || count == 0) && request != NULL);
    REQUIRE_VALUE(request->bytesize > 0 && request->poolProps.allocType == CU_MEM_ALLOCATION_TYPE_PINNED &&
                  request->poolProps.location.type == CU_MEM_LOCATION_TYPE_DEVICE && device_at(request->poolProps.location.id) != NULL);
    REQUIRE(graph_reserve(graph, request->bytesize, request->poolProps.location.id, &request->dptr));
    *node = graph_append(graph, (struct CUgraphNode_st){.type = CU_GRAPH_NODE_TYPE_MEM_ALLOC, .address = request->dptr,
                                                        .bytes = request->bytesize});
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphAddKernelNode(CUgraphNode *node, CUgraph graph, const CUgraphNode *dependencies, size_t count,
                                     const CUDA_KERNEL_NODE_PARAMS_v1 *kernel)
{
    ENTER_CONTEXT(node != NULL && object_exists(GRAPH, graph) && (dependencies != NULL || count == 0) && kernel != NULL);
    struct CUgraphNode_st step;
    REQUIRE(kernel_describe(*kernel, current_context(), &step));
    *node = graph_append(graph, step);
    return CUDA_SUCCESS;
}

/* The mock adds only a child graph that is moved into its parent. No other child may allocate: cuda.h, CUgraphChildGraphNodeOwnership. */
EXPORT CUresult cuGraphAddNode_v2(CUgraphNode *node, CUgraph graph, const CUgraphNode *dependencies,
                                  [[maybe_unused]] const void *edges, size_t count, CUgraphNodeParams *parameters)
{
    ENTER(node != NULL && object_exists(GRAPH, graph) && (dependencies != NULL || count == 0) && parameters != NULL);
    if (parameters->type != CU_GRAPH_NODE_TYPE_GRAPH || parameters->graph.ownership != CU_GRAPH_CHILD_GRAPH_OWNERSHIP_MOVE)
        return CUDA_ERROR_NOT_SUPPORTED;
    REQUIRE_VALUE(object_exists(GRAPH, parameters->graph.graph) && parameters->graph.graph != graph);
    *node = graph_append(graph, (struct CUgraphNode_st){.type = CU_GRAPH_NODE_TYPE_GRAPH, .child = parameters->graph.graph});
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphChildGraphNodeGetGraph(CUgraphNode node, CUgraph *child)
{
    ENTER(object_exists(NODE, node) && node->type == CU_GRAPH_NODE_TYPE_GRAPH && child != NULL);
    *child = node->child;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphGetNodes(CUgraph graph, CUgraphNode *nodes, size_t *count)
{
    ENTER(object_exists(GRAPH, graph) && count != NULL);
    CUgraphNode node = graph->first;
    for (size_t i = 0; nodes != NULL && i < *count; i++, node = node == NULL ? NULL : node->next)
        nodes[i] = node;
    if (nodes == NULL || *count > graph->count)
        *count = graph->count;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphNodeGetType(CUgraphNode node, CUgraphNodeType *type)
{
    ENTER(object_exists(NODE, node) && type != NULL);
    *type = node->type;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphKernelNodeGetParams(CUgraphNode node, CUDA_KERNEL_NODE_PARAMS_v1 *kernel)
{
    ENTER(object_exists(NODE, node) && node->type == CU_GRAPH_NODE_TYPE_KERNEL && kernel != NULL);
    *kernel = node->kernel;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphMemAllocNodeGetParams(CUgraphNode node, CUDA_MEM_ALLOC_NODE_PARAMS *request)
{
    ENTER(object_exists(NODE, node) && node->type == CU_GRAPH_NODE_TYPE_MEM_ALLOC && request != NULL);
    *request = (CUDA_MEM_ALLOC_NODE_PARAMS){.bytesize = node->bytes, .dptr = node->address};
    request->poolProps.allocType = CU_MEM_ALLOCATION_TYPE_PINNED;
    request->poolProps.location = (CUmemLocation){CU_MEM_LOCATION_TYPE_DEVICE, block_at(node->address)->graph_device};
    return CUDA_SUCCESS;
}

/* Returns the number of steps, with those of the children, and stores them unless `steps` is NULL. */
static size_t flatten(CUgraph graph, struct CUgraphNode_st *steps)
{
    size_t count = 0;
    for (CUgraphNode node = graph->first; node != NULL; node = node->next) {
        if (node->child == NULL && steps != NULL)
            steps[count] = *node;
        count += node->child == NULL ? 1 : flatten(node->child, steps == NULL ? NULL : steps + count);
    }
    return count;
}

static CUgraphExec new_executable(CUgraph graph)
{
    CUgraphExec made = object_new(EXECUTABLE, sizeof *made + flatten(graph, NULL) * sizeof *made->steps);
    made->count = flatten(graph, made->steps);
    return made;
}

static CUresult fit_frames(CUgraphExec executable, CUcontext context)
{
    for (size_t i = 0; i < executable->count; i++)
        REQUIRE(context_fit_frame(context, executable->steps[i].frame_bytes));
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphInstantiateWithFlags(CUgraphExec *executable, CUgraph graph, unsigned long long flags)
{
    ENTER_CONTEXT(executable != NULL && object_exists(GRAPH, graph));
    CUgraphExec made = new_executable(graph);
    made->context = context_owner(current_context());
    made->context_id = made->context->id;
    for (size_t i = 0; i < made->count; i++)
        made->bytes += made->steps[i].type == CU_GRAPH_NODE_TYPE_KERNEL ? KERNEL_NODE_BYTES : 0;
    if (context_count_graphs(made->context, made->bytes) != CUDA_SUCCESS)
        return object_free(EXECUTABLE, made), CUDA_ERROR_OUT_OF_MEMORY;
    *executable = made;
    (*executable)->frees_at_launch = flags & CUDA_GRAPH_INSTANTIATE_FLAG_AUTO_FREE_ON_LAUNCH;
    return has_quirk("stacks-grow-early") ? fit_frames(*executable, current_context()) : CUDA_SUCCESS;
}

EXPORT CUresult cuGraphExecDestroy(CUgraphExec executable)
{
    ENTER(object_exists(EXECUTABLE, executable));
    if (executable->context->users > 0 && executable->context->id == executable->context_id)
        context_count_graphs(executable->context, -executable->bytes);
    object_free(EXECUTABLE, executable);
    return CUDA_SUCCESS;
}

/* Returns the block of a step, unless that is no allocation, or an earlier one has the same address. */
static struct block *new_block_of(CUgraphExec executable, size_t index)
{
    const struct CUgraphNode_st *steps = executable->steps;
    if (steps[index].type != CU_GRAPH_NODE_TYPE_MEM_ALLOC)
        return NULL;
    for (size_t i = 0; i < index; i++)
        if (steps[i].type == CU_GRAPH_NODE_TYPE_MEM_ALLOC && steps[i].address == steps[index].address)
            return NULL;
    return block_at(steps[index].address);
}

/* Maps all the graph's addresses that have no memory yet. */
static CUresult map(CUgraphExec executable, CUstream stream)
{
    for (CUdevice ordinal = 0; device_at(ordinal) != NULL; ordinal++) {
        uint64_t bytes = 0;
        for (size_t i = 0; i < executable->count; i++) {
            const struct block *block = new_block_of(executable, i);
            bytes += block != NULL && block->graph_device == ordinal && !block->is_kept ? whole_pages(block->bytes) : 0;
        }
        if (bytes > 0)
            REQUIRE(graph_memory_map(device_at(ordinal), executable, stream, bytes));
    }
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphUpload(CUgraphExec executable, CUstream stream)
{
    ENTER_CONTEXT(object_exists(EXECUTABLE, executable));
    REQUIRE(stream_check(stream));
    REQUIRE(stream_check_usable(stream));
    return map(executable, stream);
}
EXPORT PER_THREAD(cuGraphUpload, (CUgraphExec executable, CUstream stream), executable, stream)

EXPORT CUresult cuGraphInstantiateWithParams(CUgraphExec *executable, CUgraph graph, CUDA_GRAPH_INSTANTIATE_PARAMS *parameters)
{
    REQUIRE_VALUE(parameters != NULL);
    REQUIRE(cuGraphInstantiateWithFlags(executable, graph, parameters->flags));
    bool uploads = parameters->flags & CUDA_GRAPH_INSTANTIATE_FLAG_UPLOAD;
    return uploads ? cuGraphUpload(*executable, parameters->hUploadStream) : CUDA_SUCCESS;
}

/* A graph cannot run again while its allocation of the last launch is in use. */
static CUresult free_last_launch(CUgraphExec executable, CUstream stream)
{
    for (size_t i = 0; i < executable->count; i++) {
        struct block *block = new_block_of(executable, i);
        if (block != NULL && block->is_kept) {
            REQUIRE_VALUE(executable->frees_at_launch);
            graph_memory_free(block, stream_release(stream));
        }
    }
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGraphLaunch(CUgraphExec executable, CUstream stream)
{
    ENTER_CONTEXT(object_exists(EXECUTABLE, executable));
    REQUIRE(stream_check(stream));
    if (stream_is_capturing(stream))
        return CUDA_ERROR_STREAM_CAPTURE_UNSUPPORTED;
    REQUIRE(free_last_launch(executable, stream));
    REQUIRE(fit_frames(executable, stream_context(stream)));
    REQUIRE(map(executable, stream));
    kernel_run_empty(stream);
    for (CUgraphNode step = executable->steps; step < executable->steps + executable->count; step++) {
        if (step->type == CU_GRAPH_NODE_TYPE_MEM_ALLOC)
            block_at(step->address)->is_accessible = true;
        else
            REQUIRE(stream_submit(stream, *step));
    }
    REQUIRE(map(executable, stream)); /* The memory is in use up to here. */
    for (size_t i = 0; i < executable->count; i++) {
        struct block *block = new_block_of(executable, i);
        if (block != NULL && block->is_accessible)
            graph_memory_keep(block, executable, stream);
    }
    return CUDA_SUCCESS;
}
EXPORT PER_THREAD(cuGraphLaunch, (CUgraphExec executable, CUstream stream), executable, stream)

static bool has_same_topology(CUgraphExec executable, CUgraphExec other)
{
    if (other->count != executable->count)
        return false;
    for (size_t i = 0; i < other->count; i++)
        if (other->steps[i].type != executable->steps[i].type)
            return false;
    return true;
}

/* Launches that are already queued do not change. cuda.h names no restriction for allocations, so their sizes may change. */
EXPORT CUresult cuGraphExecUpdate_v2(CUgraphExec executable, CUgraph graph, CUgraphExecUpdateResultInfo *info)
{
    ENTER(object_exists(EXECUTABLE, executable) && object_exists(GRAPH, graph) && info != NULL);
    CUgraphExec new = new_executable(graph);
    bool fits = has_same_topology(executable, new);
    for (size_t i = 0; fits && i < new->count; i++)
        executable->steps[i] = new->steps[i];
    object_free(EXECUTABLE, new);
    *info = (CUgraphExecUpdateResultInfo){.result = fits ? CU_GRAPH_EXEC_UPDATE_SUCCESS : CU_GRAPH_EXEC_UPDATE_ERROR_TOPOLOGY_CHANGED};
    return fits ? CUDA_SUCCESS : CUDA_ERROR_GRAPH_EXEC_UPDATE_FAILURE;
}
