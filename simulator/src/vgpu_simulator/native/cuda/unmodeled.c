/* The functions that cuGetProcAddress finds, but that no other file defines. The linker prefers any other definition. */
#include "driver.h"

/* Each has a name of its own here, because the definition lacks the function's parameters. */
#define ENTRY(base, version, suffix)                                     \
    CUresult unmodeled_##base##suffix(void) __asm__(#base #suffix);      \
    EXPORT __attribute__((weak)) CUresult unmodeled_##base##suffix(void) \
    {                                                                    \
        return CUDA_ERROR_NOT_SUPPORTED;                                 \
    }
#include "entry_points.h"
