/* What the parts of the mock libcuda share. One lock guards all of it: each API function starts with one of the ENTER macros. */
#ifndef VGPU_CUDA_DRIVER_H
#define VGPU_CUDA_DRIVER_H

#include "../nvml/state.h"
#include "calls.h"
#include "timeline.h"

enum { PAGE_BYTES = 2 << 20, DEFAULT_HEAP_BYTES = 8 << 20, DEFAULT_STACK_BYTES = 1024 };

/* A whole GPU or a MIG device, as this process sees it. */
struct device {
    const struct gpu *gpu;
    const struct mig_device *mig;
    bool is_mps_client;
    uint64_t pinned_limit_mib; /* of MPS; 0: none */
    unsigned multiprocessors, threads_per_multiprocessor;
    uint64_t held_mib, unlisted_mib, managed_mib, checkpointed_mib;
    uint64_t graph_bytes;
    unsigned context_count;
    CUcontext primary;
    CUmemoryPool default_pool, current_pool;
    struct client *client; /* on the timeline; NULL until its first work */
    struct queue *queue;   /* of the legacy stream, and of those that synchronize with it */
    CUresult failure;      /* of a kernel; every later synchronization returns it */
};

struct CUctx_st {
    struct device *device;
    unsigned users;
    unsigned long long id; /* changes each time that a primary context becomes active */
    uint64_t bytes;                           /* 0 for a green context */
    uint64_t stack_bytes, extra_stacks_bytes; /* of one thread, and what all threads take beyond the default */
    uint64_t extra_heap_bytes;
    uint64_t extra_launches, runtime_bytes; /* the device runtime's pending launches beyond the default, and their memory */
    uint64_t executables_bytes;
    uint64_t stack_limit, heap_limit; /* what cuCtxGetLimit returns */
    bool is_heap_fixed;
};

struct CUfunc_st {
    CUmodule module;
    uint64_t frame_bytes;
    bool uses_heap, is_spin, is_collective, is_loaded;
    char name[];
};

/* The point in a stream from which on memory is unused. The zero value is a point that a synchronization has observed. */
struct release {
    const void *stream; /* the same for streams that share a queue */
    struct ticket ticket;
};

/* A range of addresses. It is also mapped on the host, where it takes memory only once it is written. */
struct block {
    CUdeviceptr address;
    size_t bytes;
    bool is_accessible;
    CUcontext context;     /* which frees it when it is destroyed, or NULL */
    bool is_managed, is_resident; /* a managed block is resident once the GPU has written to it */
    CUmemoryPool pool;     /* which it is taken from, or NULL */
    bool is_of_graph, is_kept; /* A graph's allocation is kept if it outlasts the launch. */
    CUdevice graph_device;     /* whose memory it takes */
    struct physical *maps; /* the handle of cuMemMap, or NULL */
};

/* One step of a stream. A capturing stream stores it in a graph instead of running it. */
struct CUgraphNode_st {
    CUgraphNodeType type;
    CUDA_KERNEL_NODE_PARAMS_v1 kernel;
    unsigned rounds, ranks;
    uint64_t frame_bytes;
    bool uses_heap;
    CUgraph child;
    CUdeviceptr address; /* of the kernel's result, or of the memory to allocate, free or copy to */
    const void *source;  /* of a copy */
    size_t bytes;
    CUgraphNode next;
};

/* driver.c: the lock, the checks at the start of a call, and handles. */
#define LOCK() __attribute__((cleanup(driver_unlock), unused)) int locked_ = driver_lock()
#define ENTER(is_valid) LOCK(); REQUIRE(check_call(__func__, is_valid))
#define ENTER_DEVICE(ordinal, is_valid) ENTER(is_valid); REQUIRE(device_at(ordinal) ? CUDA_SUCCESS : CUDA_ERROR_INVALID_DEVICE)
#define ENTER_CONTEXT(is_valid) ENTER(is_valid); REQUIRE(current_context() ? CUDA_SUCCESS : CUDA_ERROR_INVALID_CONTEXT)
#define REQUIRE_HANDLE(kind, handle) REQUIRE(object_exists(kind, handle) ? CUDA_SUCCESS : CUDA_ERROR_INVALID_HANDLE)
#define REQUIRE_VALUE(is_valid) REQUIRE((is_valid) ? CUDA_SUCCESS : CUDA_ERROR_INVALID_VALUE)
/* The loop's body may free `name`. */
#define FOR_EACH(type, name, kind) \
    for (type *name = object_first(kind), *next_; name != NULL && (next_ = object_next(name), true); name = next_)

enum kind {
    CONTEXT, GREEN_CONTEXT, STREAM, EVENT, MODULE, FUNCTION, BLOCK, ARRAY, POOL, PHYSICAL, RESERVATION, GRAPH, NODE, EXECUTABLE,
    LIBRARY, KERNEL, PENDING_FREE, LANE, KINDS
};

int driver_lock(void);
void driver_unlock(int *unused);
CUresult check_call(const char *function, bool has_valid_arguments);
const struct state *driver_state(void); /* NULL without a driver; needs no cuInit */
void *object_new(enum kind kind, size_t bytes); /* zeroed */
void object_free(enum kind kind, void *object);
bool object_exists(enum kind kind, const void *object);
void *object_first(enum kind kind);
void *object_next(const void *object);

/* devices.c */
CUresult devices_find(const struct state *state);
struct device *device_at(CUdevice ordinal);
CUdevice device_ordinal(const struct device *device);

/* mps_client.c: applies the limits of the MPS daemon, if there is one. */
CUresult mps_join(struct device *device);

/* capacity.c: video memory, in whole pages. */
/* Whether $VGPU_MOCK_QUIRK names this behavior: a choice that NVIDIA's documents leave the driver, or a deviation from them. */
bool has_quirk(const char *name);
CUmemLocation whole_device(CUmemLocation location); /* of a locality domain; any other location stays as it is */
uint64_t whole_pages(uint64_t bytes);
uint64_t device_bytes(const struct device *device);
CUresult memory_take(struct device *device, uint64_t bytes);
void memory_return(struct device *device, uint64_t bytes);
void memory_publish(struct device *device); /* after cuInit, and after its number of contexts has changed */

/* contexts.c */
CUcontext current_context(void);
CUcontext context_owner(CUcontext context); /* of its modules and stacks: the primary context for a green one */

/* context_limits.c */
CUresult context_allocate_heap(CUcontext context);
CUresult context_load_device_runtime(CUcontext context);
CUresult context_count_graphs(CUcontext context, int64_t bytes); /* of executable graphs that begin or end */
void context_end_limits(CUcontext context);
CUresult context_fit_frame(CUcontext context, uint64_t frame_bytes);
CUresult context_prepare_launch(CUcontext context, const struct CUgraphNode_st *launch);

/* checkpoints.c */
bool process_is_locked(void);

/* modules.c */
CUresult module_resolve(CUfunction *function, CUcontext context); /* replaces a CUkernel with its function, which it loads */
void modules_end_context(CUcontext context);

/* memory.c */
struct block *block_new(enum kind kind, size_t bytes);
struct block *block_at(CUdeviceptr address);
void block_delete(enum kind kind, struct block *block);
CUresult memory_free(CUdeviceptr address, struct release release);
void memory_free_all(CUcontext context);
void *memory_on_host(CUdeviceptr address, size_t bytes); /* NULL unless the device may access all of it */

/* pools.c */
bool release_is_over(struct release release); /* as far as the driver can tell without a synchronization */
void pool_return(struct block *block, struct release release);
void pools_release_unused(void); /* at each synchronization */
void pools_trim(struct device *device);

/* graph_memory.c */
CUresult graph_memory_map(struct device *device, CUgraphExec executable, CUstream stream, uint64_t bytes);
void graph_memory_keep(struct block *block, CUgraphExec executable, CUstream stream);
void graph_memory_free(struct block *block, struct release release);
void graph_memory_observe(void);
void graph_memory_trim(struct device *device);

/* streams.c */
CUresult stream_check(CUstream stream);
CUresult stream_check_usable(CUstream stream); /* for new work, which a capture can prohibit */
bool stream_is_capturing(CUstream stream);
CUcontext stream_context(CUstream stream);
struct queue *stream_queue(CUstream stream);
struct release stream_release(CUstream stream); /* behind its work so far */
CUgraph stream_captured_graph(CUstream stream);
CUresult stream_submit(CUstream stream, struct CUgraphNode_st step);
CUresult capture_check_unsafe_call(void); /* fails, and invalidates the capture, if a capture prohibits such calls in this thread */
CUresult capture_check_context(CUcontext context); /* the same for a wait for all its streams, which no capture mode allows */

/* queues.c. Each wait releases the lock meanwhile. */
uint64_t now_ns(void);
void wait_until(uint64_t time_ns);
void wait_for(struct ticket ticket);
struct queue *device_new_queue(struct device *device);
struct ticket queue_submit(struct queue *queue, struct work work); /* waits while the queue is full */
CUresult device_wait_for(struct device *device, struct ticket ticket);
CUresult device_synchronize(struct device *device);

/* kernels.c */
CUresult kernel_describe(CUDA_KERNEL_NODE_PARAMS_v1 kernel, CUcontext context, struct CUgraphNode_st *result);
void kernel_run(CUstream stream, const struct CUgraphNode_st *launch); /* or a copy */
void kernel_run_empty(CUstream stream);

/* utilization.c */
void utilization_start_sampling(void);

/* graphs.c */
CUgraph graph_new(void);
CUgraphNode graph_append(CUgraph graph, struct CUgraphNode_st step);
void graph_delete(CUgraph graph);
CUresult graph_reserve(CUgraph graph, size_t bytes, CUdevice ordinal, CUdeviceptr *address); /* it has memory only after a launch */

#endif
