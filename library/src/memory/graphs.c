#include "memory/graphs.h"

#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/streams.h"
#include "pacing/pacers.h"
#include "usage/admission.h"
#include "usage/books.h"
#include "usage/caches.h"
#include "usage/usage.h"

#include <stdlib.h>

/* Most programs have no graph that allocates. Their launches skip the books. */
static atomic_bool has_allocating_graphs;

struct allocations {
    CUdevice device; /* of the largest */
    uint64_t largest_bytes;
    uint64_t total_bytes;
    uint64_t free_count;
    bool has_several_devices;
};

struct growth {
    struct entry entry;
    struct share share;
    uint64_t cache_bytes_before;
    uint64_t expected_bytes;
};

static void add_node(CUgraphNode node, struct allocations *allocations)
{
    CUgraphNodeType type;
    if (cuda()->cuGraphNodeGetType(node, &type) != CUDA_SUCCESS)
        return;
    if (type == CU_GRAPH_NODE_TYPE_MEM_FREE)
        allocations->free_count++;
    CUDA_MEM_ALLOC_NODE_PARAMS request;
    if (type != CU_GRAPH_NODE_TYPE_MEM_ALLOC || cuda()->cuGraphMemAllocNodeGetParams(node, &request) != CUDA_SUCCESS)
        return;
    /* A node of managed memory counts for the device that it prefers. */
    CUdevice device = location_device(CU_MEM_ALLOCATION_TYPE_PINNED, request.poolProps.location);
    if (device == NO_DEVICE)
        return;
    if (allocations->total_bytes > 0 && device != allocations->device)
        allocations->has_several_devices = true;
    allocations->total_bytes = size_sum(allocations->total_bytes, request.bytesize);
    if (request.bytesize > allocations->largest_bytes) {
        allocations->largest_bytes = request.bytesize;
        allocations->device = device;
    }
}

static struct allocations allocations_of(CUgraph graph)
{
    struct allocations allocations = {0};
    size_t count = 0;
    if (cuda()->cuGraphGetNodes(graph, nullptr, &count) != CUDA_SUCCESS || count == 0)
        return allocations;
    CUgraphNode *nodes = (CUgraphNode *)calloc(count, sizeof(CUgraphNode));
    if (nodes != nullptr && cuda()->cuGraphGetNodes(graph, nodes, &count) == CUDA_SUCCESS)
        for (size_t i = 0; i < count; i++)
            add_node(nodes[i], &allocations);
    free((void *)nodes);
    return allocations;
}

/* Nodes can reuse each other's memory. Certain are only the largest, and what is left if each free node frees that much. */
static uint64_t least_bytes_of(struct allocations allocations)
{
    if (allocations.has_several_devices)
        return allocations.largest_bytes;
    uint64_t kept_bytes = size_left(allocations.total_bytes, size_product(allocations.free_count, allocations.largest_bytes));
    return size_max(allocations.largest_bytes, kept_bytes);
}

static struct entry entry_of(CUgraph graph)
{
    struct allocations allocations = allocations_of(graph);
    return (struct entry){.book = BOOK_GRAPHS, .device = allocations.device, .graph.least_bytes = least_bytes_of(allocations)};
}

static CUresult note_graph(CUgraphExec executable, CUgraph graph)
{
    struct entry entry = entry_of(graph);
    entry.key = (uintptr_t)executable;
    if (entry.graph.least_bytes > 0) {
        has_allocating_graphs = true;
        books_add(entry);
    } else {
        /* An earlier graph with this handle may have ended with its context. */
        books_release(BOOK_GRAPHS, entry.key, &entry);
    }
    return CUDA_SUCCESS;
}

/* Every run is checked, because the cache can be trimmed between two. The driver reports a graph's memory as used while it stays
 * mapped, so after the first run, what is used may be the graph's own. */
static uint64_t least_growth(void *argument)
{
    struct growth *growth = argument;
    struct cache_size size = caches_size(growth->entry.device, GRAPH_CACHE);
    growth->cache_bytes_before = size.reserved_bytes;
    uint64_t reusable_bytes = growth->entry.graph.has_run ? size.reserved_bytes : size_left(size.reserved_bytes, size.used_bytes);
    return size_left(growth->entry.graph.least_bytes, reusable_bytes);
}

static CUresult begin_growth(struct growth *growth)
{
    RETURN_ON_ERROR(share_of_device(growth->entry.device, &growth->share));
    CUstreamCaptureMode mode = capture_relax();
    CUresult result = admission_reserve_growth(&growth->share, least_growth, growth, &growth->expected_bytes);
    capture_restore(mode);
    return result;
}

/* The driver lets a graph reuse the memory of earlier ones in its stream. Until they end, that memory counts as used, and cannot
 * be trimmed. So a denial waits for them first. */
static CUresult begin_growth_in(CUstream stream, struct growth *growth)
{
    CUresult result = begin_growth(growth);
    if (result == CUDA_ERROR_OUT_OF_MEMORY && growth->cache_bytes_before > 0 && stream_wait(stream))
        return begin_growth(growth);
    return result;
}

/* A launch cannot be undone, so what it took beyond the estimate is only counted. */
static void end_growth(const struct growth *growth)
{
    const struct share *share = &growth->share;
    CUstreamCaptureMode mode = capture_relax();
    uint64_t cache_bytes = caches_reserved_bytes(share->device, GRAPH_CACHE);
    capture_restore(mode);
    if (cache_bytes != growth->cache_bytes_before)
        caches_count(share, GRAPH_CACHE, cache_bytes);
    usage_note_request(&share->limits, size_left(cache_bytes, growth->cache_bytes_before + growth->expected_bytes));
    admission_end(share, growth->expected_bytes);
}

CUresult graphs_run(CUresult (*run)(CUgraphExec, CUstream), CUgraphExec executable, CUstream stream)
{
    struct growth growth = {0};
    if (!has_allocating_graphs || !books_find(BOOK_GRAPHS, (uintptr_t)executable, &growth.entry))
        return run(executable, stream);
    RETURN_ON_ERROR(begin_growth_in(stream, &growth));
    CUresult result = run(executable, stream);
    end_growth(&growth);
    if (result == CUDA_SUCCESS && !growth.entry.graph.has_run) {
        growth.entry.graph.has_run = true;
        books_add(growth.entry);
    }
    return result;
}

CUresult cuGraphUpload(CUgraphExec executable, CUstream stream)
{
    return graphs_run(cuda()->cuGraphUpload, executable, stream);
}

CUresult cuGraphUpload_ptsz(CUgraphExec executable, CUstream stream)
{
    return graphs_run(cuda()->cuGraphUpload_ptsz, executable, stream);
}

CUresult cuGraphInstantiate(CUgraphExec *executable, CUgraph graph, CUgraphNode *error_node, char *log, size_t log_bytes)
{
    RETURN_ON_ERROR(cuda()->cuGraphInstantiate(executable, graph, error_node, log, log_bytes));
    return note_graph(*executable, graph);
}

CUresult cuGraphInstantiate_v2(CUgraphExec *executable, CUgraph graph, CUgraphNode *error_node, char *log, size_t log_bytes)
{
    RETURN_ON_ERROR(cuda()->cuGraphInstantiate_v2(executable, graph, error_node, log, log_bytes));
    return note_graph(*executable, graph);
}

CUresult cuGraphInstantiateWithFlags(CUgraphExec *executable, CUgraph graph, unsigned long long flags)
{
    RETURN_ON_ERROR(cuda()->cuGraphInstantiateWithFlags(executable, graph, flags));
    return note_graph(*executable, graph);
}

/* Only this way to instantiate a graph can also upload it. */
static CUresult instantiate_with_parameters(CUresult (*instantiate)(CUgraphExec *, CUgraph, CUDA_GRAPH_INSTANTIATE_PARAMS *),
                                            CUgraphExec *executable, CUgraph graph, CUDA_GRAPH_INSTANTIATE_PARAMS *parameters)
{
    struct growth growth = {0};
    if (parameters != nullptr && (parameters->flags & CUDA_GRAPH_INSTANTIATE_FLAG_UPLOAD) != 0)
        growth.entry = entry_of(graph);
    bool takes_memory = growth.entry.graph.least_bytes > 0;
    if (takes_memory)
        RETURN_ON_ERROR(begin_growth(&growth));
    CUresult result = instantiate(executable, graph, parameters);
    if (takes_memory)
        end_growth(&growth);
    RETURN_ON_ERROR(result);
    return note_graph(*executable, graph);
}

CUresult cuGraphInstantiateWithParams(CUgraphExec *executable, CUgraph graph, CUDA_GRAPH_INSTANTIATE_PARAMS *parameters)
{
    return instantiate_with_parameters(cuda()->cuGraphInstantiateWithParams, executable, graph, parameters);
}

CUresult cuGraphInstantiateWithParams_ptsz(CUgraphExec *executable, CUgraph graph, CUDA_GRAPH_INSTANTIATE_PARAMS *parameters)
{
    return instantiate_with_parameters(cuda()->cuGraphInstantiateWithParams_ptsz, executable, graph, parameters);
}

CUresult cuGraphExecDestroy(CUgraphExec executable)
{
    struct entry entry;
    bool was_booked = books_release(BOOK_GRAPHS, (uintptr_t)executable, &entry);
    CUresult result = cuda()->cuGraphExecDestroy(executable);
    if (result != CUDA_SUCCESS && was_booked)
        books_restore(entry);
    if (result == CUDA_SUCCESS) /* A new graph often gets the same handle. */
        pacers_drop_price(prices_key_of_graph(executable));
    return result;
}
