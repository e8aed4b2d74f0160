/* The hooks for modules and libraries. What the driver loads at once is a trial, and is unloaded if it does not fit.
 *
 * What it loads lazily is only counted. The program has the handle by then, so a denial would free nothing.
 */
#include "memory/modules.h"

#include "driver/driver.h"
#include "driver/hooks.h"
#include "driver/streams.h"
#include "memory/handles.h"
#include "share/membership.h"
#include "usage/admission.h"
#include "usage/books.h"

struct load {
    struct share share;
    struct usage excess;
    bool was_undone;
};

/* Returns false without a context. Nothing is then loaded before the next one is created, and measured. */
static bool begin(struct load *load)
{
    if (share_of_current_context(&load->share) != CUDA_SUCCESS)
        return false;
    load->excess = admission_excess_for_code(&load->share);
    admission_begin_trial(&load->share);
    return true;
}

/* One of `module` and `library` is nullptr. */
static CUresult finish(struct load *load, CUresult result, CUmodule *module, CUlibrary *library)
{
    load->was_undone = result == CUDA_SUCCESS && !admission_confirm_code(&load->share, load->excess);
    if (load->was_undone) {
        CUstreamCaptureMode mode = capture_relax();
        if (module != nullptr) {
            cuda()->cuModuleUnload(*module);
            *module = nullptr;
        } else if (library != nullptr) {
            cuda()->cuLibraryUnload(*library);
            *library = nullptr;
        }
        capture_restore(mode);
    }
    admission_end_trial(&load->share);
    return load->was_undone ? CUDA_ERROR_OUT_OF_MEMORY : result;
}

/* The memory in the way may have been another thread's trial, and few programs survive this denial. So a load is tried twice,
 * with the same allowance: an unloaded module can leave memory behind. */
#define RETURN_TRIAL(is_loaded_at_once, call, module, library) \
    do { \
        struct load load; \
        if (!(is_loaded_at_once) || !begin(&load)) \
            return call; \
        CUresult result = finish(&load, call, module, library); \
        if (!load.was_undone) \
            return result; \
        admission_await_trials(&load.share); \
        admission_begin_trial(&load.share); \
        return finish(&load, call, module, library); \
    } while (false)

CUresult cuModuleLoad(CUmodule *module, const char *path)
{
    RETURN_TRIAL(true, cuda()->cuModuleLoad(module, path), module, nullptr);
}

CUresult cuModuleLoadData(CUmodule *module, const void *image)
{
    RETURN_TRIAL(true, cuda()->cuModuleLoadData(module, image), module, nullptr);
}

CUresult cuModuleLoadDataEx(CUmodule *module, const void *image, unsigned count, CUjit_option *options, void **values)
{
    RETURN_TRIAL(true, cuda()->cuModuleLoadDataEx(module, image, count, options, values), module, nullptr);
}

CUresult cuModuleLoadFatBinary(CUmodule *module, const void *image)
{
    RETURN_TRIAL(true, cuda()->cuModuleLoadFatBinary(module, image), module, nullptr);
}

/* The CUDA runtime passes thousands of libraries to the driver at its start, which a lazy driver only registers. */
static bool is_eager(void)
{
    CUmoduleLoadingMode mode = CU_MODULE_EAGER_LOADING;
    cuda()->cuModuleGetLoadingMode(&mode);
    return mode == CU_MODULE_EAGER_LOADING;
}

#define OPTION_PARAMETERS \
    CUjit_option *jit_options, void **jit_values, unsigned jit_count, CUlibraryOption *options, void **values, unsigned count
#define OPTION_ARGUMENTS jit_options, jit_values, jit_count, options, values, count

CUresult cuLibraryLoadData(CUlibrary *library, const void *image, OPTION_PARAMETERS)
{
    RETURN_TRIAL(is_eager(), cuda()->cuLibraryLoadData(library, image, OPTION_ARGUMENTS), nullptr, library);
}

CUresult cuLibraryLoadFromFile(CUlibrary *library, const char *path, OPTION_PARAMETERS)
{
    RETURN_TRIAL(is_eager(), cuda()->cuLibraryLoadFromFile(library, path, OPTION_ARGUMENTS), nullptr, library);
}

/* Another thread can get the same handles at once, so they are forgotten beforehand. */
CUresult cuModuleUnload(CUmodule module)
{
    handles_forget();
    return cuda()->cuModuleUnload(module);
}

/* The entries of its kernels stay, because finding them takes long, and they are only a hint. */
CUresult cuLibraryUnload(CUlibrary library)
{
    handles_forget();
    return cuda()->cuLibraryUnload(library);
}

static void note_kernel(CUkernel kernel)
{
    if (membership_join() == CUDA_SUCCESS)
        books_add((struct entry){.book = BOOK_KERNELS, .key = (uintptr_t)kernel});
}

CUresult cuLibraryGetKernel(CUkernel *kernel, CUlibrary library, const char *name)
{
    RETURN_ON_ERROR(cuda()->cuLibraryGetKernel(kernel, library, name));
    note_kernel(*kernel);
    return CUDA_SUCCESS;
}

CUresult cuLibraryEnumerateKernels(CUkernel *kernels, unsigned most, CUlibrary library)
{
    RETURN_ON_ERROR(cuda()->cuLibraryEnumerateKernels(kernels, most, library));
    unsigned count = 0;
    cuda()->cuLibraryGetKernelCount(&count, library);
    for (unsigned i = 0; i < count && i < most; i++)
        note_kernel(kernels[i]);
    return CUDA_SUCCESS;
}

bool modules_is_kernel(CUfunction handle)
{
    struct entry entry;
    return books_find(BOOK_KERNELS, (uintptr_t)handle, &entry);
}
