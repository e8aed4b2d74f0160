/* The memory of graphs: that of their allocation nodes, and the local memory of their kernels. */
#pragma once

#include "memory/graph_needs.h"
#include "memory/stacks.h"

/* Calls `run`, the driver's launch or upload, unless the graph's memory does not fit. For a _ptsz function, pass the result of
 * stream_per_thread. */
CUresult graphs_run(CUresult (*run)(CUgraphExec, CUstream), CUgraphExec executable, CUstream stream);

/* Records what an executable graph needs from now on. Returns false without memory. */
bool graphs_remember(CUgraphExec executable, const struct graph_needs *needs);
void graphs_forget(CUgraphExec executable);

/* Does stacks_reserve for a graph's kernels, in the stream's context. */
CUresult graphs_reserve_stacks(const struct graph_needs *needs, CUstream stream, struct stacks *stacks);
