/* Questions about a stream, and the rules of graph capture for the library's own calls. */
#pragma once

#include "driver/cuda_types.h"

/* Returns the stream that a _ptsz function means, in the form that every function understands. */
static inline CUstream stream_per_thread(CUstream stream)
{
    return stream == nullptr ? CU_STREAM_PER_THREAD : stream;
}

/* An error counts as a capture. The caller then leaves the stream alone, and the program's own call reports the error. */
bool stream_is_capturing(CUstream stream);

/* Waits until the stream's work has ended. Returns false after an error, and for a stream that is being captured. */
bool stream_wait(CUstream stream);

/* These find the context and the device of a stream, which need not be the current ones. For a stream that is being
 * captured they give the current ones, because some drivers reject every question about it but cuStreamIsCapturing. */
CUresult stream_context(CUstream stream, CUcontext *context);
CUcontext stream_context_or_null(CUstream stream);
CUresult stream_device(CUstream stream, CUdevice *device);
CUresult context_device(CUcontext context, CUdevice *device);

/* While any thread captures in the global mode, the driver rejects many calls, and invalidates that capture. Put the library's
 * own calls between these two, and the program's call outside, so that the program sees the rules that it would see without us.
 */
CUstreamCaptureMode capture_relax(void);
void capture_restore(CUstreamCaptureMode mode);
