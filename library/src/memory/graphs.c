/* A launch cannot be undone, but an upload maps the same memory and runs nothing. So the upload is the trial, and the launch into
 * the same stream then maps nothing more. Source: the CUDA Programming Guide, "Graph Memory Nodes".
 */
#include "memory/graphs.h"

#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/streams.h"
#include "memory/growth.h"
#include "share/membership.h"
#include "usage/books.h"
#include "usage/caches.h"
#include "usage/releases.h"
#include "usage/scope.h"

#include <stdlib.h>

/* An upload that does not fit shows how much room to make for the next. That one may have less to reuse, and need more. */
enum { MAX_UPLOADS = 3 };

/* Most programs have no graph that needs memory. Their launches skip the books. */
static atomic_bool has_needy_graphs;

struct upload {
    CUgraphExec executable;
    CUstream stream;
    unsigned count;
    struct growth growths[LIMITS_SLOTS + 1];
    bool was_undone;
};

void graphs_forget(CUgraphExec executable)
{
    struct entry entry;
    if (books_release(BOOK_GRAPHS, (uintptr_t)executable, &entry))
        free(entry.needs);
}

/* An earlier graph with this handle may have ended with its context. */
bool graphs_remember(CUgraphExec executable, const struct graph_needs *needs)
{
    graphs_forget(executable);
    if ((needs->count == 0 && needs->frame_bytes == 0) || membership_join() != CUDA_SUCCESS)
        return true;
    struct graph_needs *copy = malloc(sizeof *copy);
    if (copy == nullptr)
        return false;
    *copy = *needs;
    has_needy_graphs = true;
    books_add((struct entry){.book = BOOK_GRAPHS, .key = (uintptr_t)executable, .needs = copy});
    return true; /* NOLINT(clang-analyzer-unix.Malloc): the books own the copy */
}

static bool confirm_all(struct upload *upload)
{
    bool fits = true;
    for (struct growth *growth = upload->growths; growth < upload->growths + upload->count; growth++) {
        if (!growth_confirm(growth)) {
            growth->uncached_bytes = growth->grown_bytes;
            fits = false;
        }
    }
    return fits;
}

/* After a success, the graphs' memory is pinned. Any error but a lack of memory is left for the program's own call to report. */
static CUresult upload_and_confirm(struct upload *upload)
{
    caches_pin_graphs();
    CUresult result = cuda()->cuGraphUpload(upload->executable, upload->stream);
    upload->was_undone = !confirm_all(upload);
    if (!upload->was_undone && result != CUDA_ERROR_OUT_OF_MEMORY)
        return CUDA_SUCCESS;
    caches_unpin_graphs();
    releases_note(upload->stream);
    return CUDA_ERROR_OUT_OF_MEMORY;
}

static CUresult attempt(struct upload *upload)
{
    upload->was_undone = false;
    CUresult result = CUDA_SUCCESS;
    unsigned begun = 0;
    while (begun < upload->count && (result = growth_begin(&upload->growths[begun])) == CUDA_SUCCESS)
        begun++;
    if (result == CUDA_SUCCESS)
        result = upload_and_confirm(upload);
    while (begun > 0)
        growth_end(&upload->growths[--begun]);
    return result;
}

/* Every run is checked, because the cache can be trimmed between two, and a graph can change its stream. */
static CUresult map_memory(const struct graph_needs *needs, CUgraphExec executable, CUstream stream)
{
    struct upload upload = {.executable = executable, .stream = stream, .count = needs->count, .was_undone = true};
    for (unsigned i = 0; i < needs->count; i++) {
        upload.growths[i] = (struct growth){.pool = GRAPH_CACHE, .requested_bytes = needs->on[i].bytes};
        RETURN_ON_ERROR(share_of_device(needs->on[i].device, &upload.growths[i].share));
    }
    CUresult result = CUDA_SUCCESS;
    for (int i = 0; i < MAX_UPLOADS && upload.was_undone; i++)
        result = attempt(&upload);
    return result;
}

CUresult graphs_reserve_stacks(const struct graph_needs *needs, CUstream stream, struct stacks *stacks)
{
    *stacks = (struct stacks){0};
    if (needs->frame_bytes == 0)
        return CUDA_SUCCESS;
    struct scope scope = scope_enter(stream);
    CUresult result = stacks_reserve(scope.context == nullptr ? 0 : needs->frame_bytes, stacks);
    scope_leave(scope);
    return result;
}

static CUresult run_mapped(CUresult (*run)(CUgraphExec, CUstream), const struct graph_needs *needs, CUgraphExec executable,
                           CUstream stream)
{
    if (needs->count == 0)
        return run(executable, stream);
    CUstreamCaptureMode mode = capture_relax();
    CUresult result = map_memory(needs, executable, stream);
    capture_restore(mode);
    RETURN_ON_ERROR(result);
    result = run(executable, stream);
    caches_unpin_graphs();
    releases_note(stream);
    return result;
}

CUresult graphs_run(CUresult (*run)(CUgraphExec, CUstream), CUgraphExec executable, CUstream stream)
{
    struct entry entry;
    if (!has_needy_graphs || !books_find(BOOK_GRAPHS, (uintptr_t)executable, &entry) || stream_is_capturing(stream))
        return run(executable, stream);
    struct stacks stacks;
    RETURN_ON_ERROR(graphs_reserve_stacks(entry.needs, stream, &stacks));
    CUresult result = run_mapped(run, entry.needs, executable, stream);
    bool is_upload = run == cuda()->cuGraphUpload || run == cuda()->cuGraphUpload_ptsz;
    if (result != CUDA_SUCCESS || is_upload)
        stacks_cancel(&stacks);
    else
        stacks_commit(&stacks);
    return result;
}

CUresult cuGraphUpload(CUgraphExec executable, CUstream stream)
{
    return graphs_run(cuda()->cuGraphUpload, executable, stream);
}

CUresult cuGraphUpload_ptsz(CUgraphExec executable, CUstream stream)
{
    return graphs_run(cuda()->cuGraphUpload_ptsz, executable, stream_per_thread(stream));
}
