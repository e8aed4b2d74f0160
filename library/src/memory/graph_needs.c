/* The driver fixes the address of each allocation node when it is added, and reuses addresses where the nodes' lifetimes allow.
 * So the addresses that a graph's nodes cover are the driver's own statement of its need. Source: the CUDA Programming Guide,
 * "Graph Memory Nodes". A child graph has addresses of its own, and may share their memory, so only the largest need is certain.
 */
#include "memory/graph_needs.h"

#include "driver/driver.h"
#include "driver/locations.h"
#include "memory/kernels.h"
#include "system/sizes.h"

#include <stdlib.h>

struct range {
    CUdevice device;
    uint64_t start;
    uint64_t end;
};

/* A graph whose nodes are yet to be read. */
struct child {
    CUgraph graph;
    struct child *next;
};

struct walk {
    struct graph_needs *needs;
    struct child *children;
    struct range *ranges; /* of the graph that is being read, with room for all its nodes */
    size_t range_count;
};

static void add_allocation(struct walk *walk, CUgraphNode node)
{
    CUDA_MEM_ALLOC_NODE_PARAMS request;
    if (cuda()->cuGraphMemAllocNodeGetParams(node, &request) != CUDA_SUCCESS)
        return;
    /* A node of managed memory counts for the device that it prefers. */
    CUdevice device = location_device(CU_MEM_ALLOCATION_TYPE_PINNED, request.poolProps.location);
    if (device != NO_DEVICE)
        walk->ranges[walk->range_count++] = (struct range){device, request.dptr, size_sum(request.dptr, request.bytesize)};
}

static void add_child(struct walk *walk, CUgraphNode node)
{
    CUgraph graph = nullptr;
    if (cuda()->cuGraphChildGraphNodeGetGraph(node, &graph) != CUDA_SUCCESS)
        return;
    struct child *child = malloc(sizeof *child);
    if (child != nullptr) {
        *child = (struct child){graph, walk->children};
        walk->children = child;
    }
}

/* The first version of the parameters is the start of the second, which drivers before 525 lack. */
static void add_kernel(struct walk *walk, CUgraphNode node)
{
    CUDA_KERNEL_NODE_PARAMS_v2 kernel = {0};
    if (cuda()->cuGraphKernelNodeGetParams_v2(node, &kernel) != CUDA_SUCCESS)
        cuda()->cuGraphKernelNodeGetParams(node, (CUDA_KERNEL_NODE_PARAMS_v1 *)&kernel);
    uint64_t frame_bytes = kernels_large_frame(kernel.func != nullptr ? kernel.func : (CUfunction)kernel.kern);
    walk->needs->frame_bytes = size_max(walk->needs->frame_bytes, frame_bytes);
    walk->needs->kernel_count++;
}

static void add_node(struct walk *walk, CUgraphNode node)
{
    CUgraphNodeType type;
    if (cuda()->cuGraphNodeGetType(node, &type) != CUDA_SUCCESS)
        return;
    if (type == CU_GRAPH_NODE_TYPE_MEM_ALLOC)
        add_allocation(walk, node);
    if (type == CU_GRAPH_NODE_TYPE_GRAPH)
        add_child(walk, node);
    if (type == CU_GRAPH_NODE_TYPE_KERNEL)
        add_kernel(walk, node);
}

static int compare_ranges(const void *first, const void *second)
{
    const struct range *a = first;
    const struct range *b = second;
    return a->device != b->device ? a->device - b->device : (a->start > b->start) - (a->start < b->start);
}

static void raise_need(struct graph_needs *needs, CUdevice device, uint64_t bytes)
{
    unsigned i = 0;
    while (i < needs->count && needs->on[i].device != device)
        i++;
    if (i == sizeof needs->on / sizeof *needs->on)
        return;
    needs->on[i] = (struct graph_need){device, size_max(needs->on[i].bytes, bytes)};
    needs->count = size_max(needs->count, i + 1);
}

static void add_ranges(struct walk *walk)
{
    qsort(walk->ranges, walk->range_count, sizeof *walk->ranges, compare_ranges);
    uint64_t bytes = 0;
    uint64_t end = 0;
    for (const struct range *range = walk->ranges; range < walk->ranges + walk->range_count; range++) {
        if (range > walk->ranges && range->device != range[-1].device)
            bytes = end = 0;
        bytes += size_left(range->end, size_max(range->start, end));
        end = size_max(end, range->end);
        raise_need(walk->needs, range->device, bytes);
    }
}

static void add_graph(struct walk *walk, CUgraph graph)
{
    size_t count = 0;
    if (cuda()->cuGraphGetNodes(graph, nullptr, &count) != CUDA_SUCCESS || count == 0)
        return;
    CUgraphNode *nodes = (CUgraphNode *)calloc(count, sizeof(CUgraphNode));
    walk->ranges = calloc(count, sizeof *walk->ranges);
    walk->range_count = 0;
    if (nodes != nullptr && walk->ranges != nullptr && cuda()->cuGraphGetNodes(graph, nodes, &count) == CUDA_SUCCESS) {
        for (size_t i = 0; i < count; i++)
            add_node(walk, nodes[i]);
        add_ranges(walk);
    }
    free(walk->ranges);
    free((void *)nodes);
}

struct graph_needs graph_needs_find(CUgraph graph)
{
    struct graph_needs needs = {0};
    struct walk walk = {.needs = &needs};
    add_graph(&walk, graph);
    while (walk.children != nullptr) {
        struct child child = *walk.children;
        free(walk.children);
        walk.children = child.next;
        add_graph(&walk, child.graph);
    }
    return needs;
}
