/* The physical memory of graphs. Source: the CUDA Programming Guide, "Graph Memory Nodes", and cuda.h at cuDeviceGraphMemTrim.
 *
 * Graphs in one stream share their memory. A graph in another stream gets memory of its own while that is in use. Only a trim
 * returns it, and not while a graph is scheduled or an allocation is live. With the quirk "graphs-never-reuse" no graphs share.
 */
#include "driver.h"

/* What is mapped for the graphs of one stream. */
struct lane {
    struct device *device;
    const void *owner;
    uint64_t bytes;
    struct release release;
};

static struct lane *lane_of(struct device *device, const void *owner)
{
    FOR_EACH(struct lane, lane, LANE)
        if (lane->device == device && lane->owner == owner)
            return lane;
    struct lane *lane = object_new(LANE, sizeof *lane);
    *lane = (struct lane){.device = device, .owner = owner};
    return lane;
}

static struct lane *lane_for(struct device *device, CUgraphExec executable, CUstream stream)
{
    return lane_of(device, has_quirk("graphs-never-reuse") ? (const void *)executable : stream_release(stream).stream);
}

CUresult graph_memory_map(struct device *device, CUgraphExec executable, CUstream stream, uint64_t bytes)
{
    struct lane *own = lane_for(device, executable, stream);
    FOR_EACH(struct lane, lane, LANE) {
        if (lane == own || lane->device != device || own->bytes >= bytes || !release_is_over(lane->release) ||
            has_quirk("graphs-never-reuse"))
            continue;
        uint64_t moved = bytes - own->bytes < lane->bytes ? bytes - own->bytes : lane->bytes;
        lane->bytes -= moved;
        own->bytes += moved;
    }
    if (own->bytes < bytes) {
        REQUIRE(memory_take(device, bytes - own->bytes));
        device->graph_bytes += bytes - own->bytes;
        own->bytes = bytes;
    }
    own->release = stream_release(stream);
    return CUDA_SUCCESS;
}

void graph_memory_keep(struct block *block, CUgraphExec executable, CUstream stream)
{
    lane_for(device_at(block->graph_device), executable, stream)->bytes -= whole_pages(block->bytes);
    block->is_kept = true;
}

/* A graph's allocation keeps its address for the next launch. */
void graph_memory_free(struct block *block, struct release release)
{
    if (block->is_kept) {
        struct lane *lane = lane_of(device_at(block->graph_device), release.stream);
        lane->bytes += whole_pages(block->bytes);
        lane->release = release;
    }
    block->is_accessible = block->is_kept = false;
}

void graph_memory_observe(void)
{
    FOR_EACH(struct lane, lane, LANE)
        if (timeline_ran(lane->release.ticket))
            lane->release = (struct release){0};
}

/* Memory counts as used while a graph has it mapped, which here is all of it. */
EXPORT CUresult cuDeviceGetGraphMemAttribute(CUdevice ordinal, CUgraphMem_attribute attribute, void *value)
{
    bool is_used = attribute == CU_GRAPH_MEM_ATTR_USED_MEM_CURRENT;
    ENTER_DEVICE(ordinal, value != NULL && (is_used || attribute == CU_GRAPH_MEM_ATTR_RESERVED_MEM_CURRENT));
    REQUIRE(capture_check_unsafe_call());
    *(cuuint64_t *)value = device_at(ordinal)->graph_bytes;
    return CUDA_SUCCESS;
}

void graph_memory_trim(struct device *device)
{
    FOR_EACH(struct lane, lane, LANE) {
        if (lane->device != device || !release_is_over(lane->release))
            continue;
        memory_return(lane->device, lane->bytes);
        lane->device->graph_bytes -= lane->bytes;
        object_free(LANE, lane);
    }
}

EXPORT CUresult cuDeviceGraphMemTrim(CUdevice ordinal)
{
    ENTER_DEVICE(ordinal, true);
    REQUIRE(capture_check_unsafe_call());
    graph_memory_trim(device_at(ordinal));
    return CUDA_SUCCESS;
}
