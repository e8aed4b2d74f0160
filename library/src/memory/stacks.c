#include "memory/stacks.h"

#include "driver/driver.h"
#include "usage/admission.h"
#include "usage/books.h"

/* Programs run new kernels all the time, and few of them survive a denial there. So growth of up to this size is only counted. */
#define SMALL_GROWTH_BYTES (256 * MIB)

/* Returns what all threads that the GPU can run need beyond a smaller frame. */
static uint64_t bytes_beyond(const struct stacks *stacks, uint64_t smaller_bytes)
{
    int processors = 0;
    int threads = 0;
    cuda()->cuDeviceGetAttribute(&processors, CU_DEVICE_ATTRIBUTE_MULTIPROCESSOR_COUNT, stacks->share.device);
    cuda()->cuDeviceGetAttribute(&threads, CU_DEVICE_ATTRIBUTE_MAX_THREADS_PER_MULTIPROCESSOR, stacks->share.device);
    return size_product(size_left(stacks->frame_bytes, smaller_bytes), (uint64_t)processors * (uint64_t)threads);
}

static uint64_t limit_bytes(void)
{
    size_t bytes = 0;
    return cuda()->cuCtxGetLimit(&bytes, CU_LIMIT_STACK_SIZE) == CUDA_SUCCESS ? bytes : UINT64_MAX;
}

static struct entry entry_of(const struct stacks *stacks)
{
    struct entry entry = books_entry(&stacks->share, BOOK_STACKS, (uintptr_t)stacks->context, 0);
    entry.context = stacks->context;
    books_find(BOOK_STACKS, entry.key, &entry);
    return entry;
}

/* A context grows once, however many threads launch such a kernel. So the books have the largest frame that was admitted, also
 * while its launch is under way. */
static uint64_t growth_of(void *argument)
{
    struct stacks *stacks = argument;
    stacks->admitted_bytes = entry_of(stacks).frame_bytes;
    uint64_t bytes = bytes_beyond(stacks, size_max(stacks->admitted_bytes, limit_bytes()));
    return bytes > SMALL_GROWTH_BYTES ? bytes : 0;
}

static void book(const struct stacks *stacks, uint64_t frame_bytes, uint64_t bytes)
{
    struct entry entry = entry_of(stacks);
    entry.frame_bytes = frame_bytes;
    entry.bytes = size_max(entry.bytes, bytes);
    books_add(entry);
}

CUresult stacks_reserve(uint64_t frame_bytes, struct stacks *stacks)
{
    *stacks = (struct stacks){.frame_bytes = frame_bytes};
    if (frame_bytes == 0 || cuda()->cuCtxGetCurrent(&stacks->context) != CUDA_SUCCESS || frame_bytes <= limit_bytes())
        return CUDA_SUCCESS;
    RETURN_ON_ERROR(share_of_current_context(&stacks->share));
    RETURN_ON_ERROR(admission_reserve_growth(&stacks->share, growth_of, stacks, &stacks->growth_bytes));
    if (stacks->growth_bytes > 0)
        book(stacks, frame_bytes, 0);
    return CUDA_SUCCESS;
}

void stacks_commit(const struct stacks *stacks)
{
    if (stacks->growth_bytes == 0)
        return;
    book(stacks, size_max(stacks->frame_bytes, entry_of(stacks).frame_bytes), bytes_beyond(stacks, USUAL_STACK_BYTES));
    admission_end(&stacks->share, stacks->growth_bytes);
}

void stacks_cancel(const struct stacks *stacks)
{
    if (stacks->growth_bytes == 0)
        return;
    book(stacks, stacks->admitted_bytes, 0);
    admission_end(&stacks->share, stacks->growth_bytes);
}

void stacks_forget(void)
{
    CUcontext context = nullptr;
    cuda()->cuCtxGetCurrent(&context);
    books_release(BOOK_STACKS, (uintptr_t)context, &(struct entry){0});
}
