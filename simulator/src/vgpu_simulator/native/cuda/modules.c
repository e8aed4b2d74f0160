/* Modules and libraries of PTX. Of their text, only the names of the kernels, the sizes of byte arrays, "malloc" and
 * "cudaLaunchDevice" matter.
 *
 * A module's data is allocated when it is loaded: cuda.h, at cuModuleLoad. With the quirk "modules-load-lazily", that waits for
 * its first function, which the CUDA Programming Guide allows under "Lazy Loading". A library is loaded into a context when one
 * of its functions is needed there, or at once with CUDA_MODULE_LOADING=EAGER: cuda.h, at cuLibraryLoadData.
 */
#include "driver.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct CUlib_st {
    char *text;
};

struct CUkern_st {
    CUlibrary library;
    char name[];
};

struct CUmod_st {
    CUcontext context; /* NULL once that has ended */
    CUlibrary library; /* or NULL */
    bool is_loaded;
    uint64_t data_bytes;
    char text[];
};

/* The text after the next occurrence of a directive outside a line comment, or NULL. */
static const char *after(const char *text, const char *directive)
{
    for (; *text != '\0'; text += strncmp(text, "//", 2) == 0 ? strcspn(text, "\n") : 1)
        if (strncmp(text, directive, strlen(directive)) == 0)
            return text + strlen(directive) + strspn(text + strlen(directive), " \t\n");
    return NULL;
}

/* Adds up the declarations such as ".global .align 4 .b8 table[1024]" before `end`, or in all the text if that is NULL. */
static uint64_t declared_bytes(const char *text, const char *end, const char *space)
{
    uint64_t sum = 0;
    for (const char *next = after(text, space); next != NULL && (end == NULL || next < end); next = after(next, space)) {
        unsigned long long bytes;
        if (sscanf(next, ".align %*u .b8 %*[^[;][%llu]", &bytes) == 1)
            sum += bytes;
    }
    return sum;
}

static const char *find_entry(const char *text, const char *name)
{
    const char *entry = after(text, ".entry");
    while (entry != NULL && !(strcspn(entry, "({ \t\n") == strlen(name) && strncmp(entry, name, strlen(name)) == 0))
        entry = after(entry, ".entry");
    return entry;
}

/* CUDA 12.4 accepts PTX up to 8.4, and CUDA 13.0 up to 9.0. */
static CUresult check_ptx(const char *ptx, const struct gpu *gpu)
{
    const char *version = after(ptx, ".version"), *target = version == NULL ? NULL : after(version, ".target");
    unsigned major, minor, capability;
    if (target == NULL || sscanf(version, "%u.%u", &major, &minor) != 2 || sscanf(target, "sm_%u", &capability) != 1)
        return CUDA_ERROR_INVALID_PTX;
    if ((major + 4) * 1000 + minor * 10 > driver_state()->cuda_driver_version)
        return CUDA_ERROR_UNSUPPORTED_PTX_VERSION;
    return capability > gpu->cc_major * 10 + gpu->cc_minor ? CUDA_ERROR_INVALID_PTX : CUDA_SUCCESS;
}

static CUresult load_data(CUmodule module)
{
    if (module->is_loaded)
        return CUDA_SUCCESS;
    REQUIRE(module->context != NULL ? CUDA_SUCCESS : CUDA_ERROR_INVALID_HANDLE);
    if (!has_quirk("heap-at-launch") && after(module->text, "malloc") != NULL)
        REQUIRE(context_allocate_heap(module->context));
    if (after(module->text, "cudaLaunchDevice") != NULL)
        REQUIRE(context_load_device_runtime(module->context));
    uint64_t bytes = whole_pages(declared_bytes(module->text, NULL, ".global"));
    if (bytes > 0)
        REQUIRE(memory_take(module->context->device, bytes));
    module->data_bytes = bytes;
    module->is_loaded = true;
    return CUDA_SUCCESS;
}

static void return_data(CUmodule module)
{
    if (module->context != NULL)
        memory_return(module->context->device, module->data_bytes);
    module->context = NULL;
}

void modules_end_context(CUcontext context)
{
    FOR_EACH(struct CUmod_st, module, MODULE)
        if (module->context == context)
            return_data(module);
    context_end_limits(context);
}

static void delete_module(CUmodule module)
{
    FOR_EACH(struct CUfunc_st, function, FUNCTION)
        if (function->module == module)
            object_free(FUNCTION, function);
    return_data(module);
    object_free(MODULE, module);
}

static CUresult new_module(CUmodule *result, CUcontext context, const char *text)
{
    REQUIRE(check_ptx(text, context->device->gpu));
    CUmodule module = object_new(MODULE, sizeof *module + strlen(text) + 1);
    module->context = context_owner(context);
    strcpy(module->text, text);
    CUresult status = has_quirk("modules-load-lazily") ? CUDA_SUCCESS : load_data(module);
    if (status == CUDA_SUCCESS)
        *result = module;
    else
        delete_module(module);
    return status;
}

EXPORT CUresult cuModuleLoadData(CUmodule *module, const void *image)
{
    ENTER_CONTEXT(module != NULL && image != NULL);
    return new_module(module, current_context(), image);
}

EXPORT CUresult cuModuleLoadDataEx(CUmodule *module, const void *image, unsigned count, CUjit_option *options, void **values)
{
    REQUIRE_VALUE(count == 0 || (options != NULL && values != NULL));
    return cuModuleLoadData(module, image);
}

/* Source of the error for a library's module: cuda.h. */
EXPORT CUresult cuModuleUnload(CUmodule module)
{
    ENTER_CONTEXT(true);
    REQUIRE_HANDLE(MODULE, module);
    REQUIRE(module->library == NULL ? CUDA_SUCCESS : CUDA_ERROR_NOT_PERMITTED);
    delete_module(module);
    return CUDA_SUCCESS;
}

static CUfunction function_at(CUmodule module, const char *entry)
{
    size_t length = strcspn(entry, "({ \t\n");
    FOR_EACH(struct CUfunc_st, function, FUNCTION)
        if (function->module == module && strlen(function->name) == length && strncmp(function->name, entry, length) == 0)
            return function;
    CUfunction function = object_new(FUNCTION, sizeof *function + length + 1);
    const char *name = memcpy(function->name, entry, length);
    const char *end = after(entry, ".entry"), *call = after(entry, "malloc");
    function->module = module;
    function->frame_bytes = declared_bytes(entry, end, ".local");
    function->uses_heap = call != NULL && (end == NULL || call < end);
    function->is_spin = strcmp(name, "spin") == 0;
    function->is_collective = strstr(name, "AllReduce") != NULL;
    return function;
}

static CUresult get_function(CUfunction *result, CUmodule module, const char *name)
{
    const char *entry = find_entry(module->text, name);
    if (entry == NULL)
        return CUDA_ERROR_NOT_FOUND;
    REQUIRE(load_data(module));
    *result = function_at(module, entry);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuModuleGetFunction(CUfunction *function, CUmodule module, const char *name)
{
    ENTER_CONTEXT(function != NULL && name != NULL);
    REQUIRE_HANDLE(MODULE, module);
    return get_function(function, module, name);
}

EXPORT CUresult cuFuncGetName(const char **name, CUfunction function)
{
    ENTER(name != NULL && object_exists(FUNCTION, function));
    *name = function->name;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuFuncGetAttribute(int *value, CUfunction_attribute attribute, CUfunction function)
{
    ENTER_CONTEXT(value != NULL && attribute == CU_FUNC_ATTRIBUTE_LOCAL_SIZE_BYTES);
    REQUIRE_HANDLE(FUNCTION, function);
    *value = (int)function->frame_bytes;
    return CUDA_SUCCESS;
}

static bool is_eager(void)
{
    return strcmp(getenv("CUDA_MODULE_LOADING") ?: "", "EAGER") == 0;
}

EXPORT CUresult cuModuleGetLoadingMode(CUmoduleLoadingMode *mode)
{
    ENTER(mode != NULL);
    *mode = is_eager() ? CU_MODULE_EAGER_LOADING : CU_MODULE_LAZY_LOADING;
    return CUDA_SUCCESS;
}

static CUresult module_of(CUmodule *result, CUlibrary library, CUcontext context)
{
    FOR_EACH(struct CUmod_st, module, MODULE)
        if (module->library == library && module->context == context_owner(context))
            return *result = module, CUDA_SUCCESS;
    REQUIRE(new_module(result, context, library->text));
    (*result)->library = library;
    return CUDA_SUCCESS;
}

static void delete_library(CUlibrary library)
{
    FOR_EACH(struct CUmod_st, module, MODULE)
        if (module->library == library)
            delete_module(module);
    FOR_EACH(struct CUkern_st, kernel, KERNEL)
        if (kernel->library == library)
            object_free(KERNEL, kernel);
    free(library->text);
    object_free(LIBRARY, library);
}

/* The mock loads eagerly only into the current context. */
EXPORT CUresult cuLibraryLoadData(CUlibrary *result, const void *image, CUjit_option *jit_options, void **jit_values,
                                  unsigned jit_count, CUlibraryOption *options, void **values, unsigned count)
{
    ENTER(result != NULL && image != NULL && (jit_count == 0 || (jit_options && jit_values)) && (count == 0 || (options && values)));
    CUlibrary library = object_new(LIBRARY, sizeof *library);
    library->text = strdup(image);
    CUmodule module;
    CUresult status = is_eager() && current_context() != NULL ? module_of(&module, library, current_context()) : CUDA_SUCCESS;
    if (status == CUDA_SUCCESS)
        *result = library;
    else
        delete_library(library);
    return status;
}

EXPORT CUresult cuLibraryUnload(CUlibrary library)
{
    ENTER(object_exists(LIBRARY, library));
    delete_library(library);
    return CUDA_SUCCESS;
}

EXPORT CUresult cuLibraryGetModule(CUmodule *module, CUlibrary library)
{
    ENTER_CONTEXT(module != NULL);
    REQUIRE_HANDLE(LIBRARY, library);
    return module_of(module, library, current_context());
}

EXPORT CUresult cuLibraryGetKernel(CUkernel *result, CUlibrary library, const char *name)
{
    ENTER(result != NULL && name != NULL);
    REQUIRE_HANDLE(LIBRARY, library);
    if (find_entry(library->text, name) == NULL)
        return CUDA_ERROR_NOT_FOUND;
    FOR_EACH(struct CUkern_st, kernel, KERNEL)
        if (kernel->library == library && strcmp(kernel->name, name) == 0)
            return *result = kernel, CUDA_SUCCESS;
    *result = object_new(KERNEL, sizeof **result + strlen(name) + 1);
    (*result)->library = library;
    strcpy((*result)->name, name);
    return CUDA_SUCCESS;
}

CUresult module_resolve(CUfunction *function, CUcontext context)
{
    if (object_exists(FUNCTION, *function))
        return load_data((*function)->module);
    CUkernel kernel = (CUkernel)*function;
    CUmodule module;
    REQUIRE_HANDLE(KERNEL, kernel);
    REQUIRE(module_of(&module, kernel->library, context));
    return get_function(function, module, kernel->name);
}

EXPORT CUresult cuKernelGetFunction(CUfunction *function, CUkernel kernel)
{
    ENTER_CONTEXT(function != NULL);
    REQUIRE_HANDLE(KERNEL, kernel);
    *function = (CUfunction)kernel;
    return module_resolve(function, current_context());
}

EXPORT CUresult cuKernelGetName(const char **name, CUkernel kernel)
{
    ENTER(name != NULL && object_exists(KERNEL, kernel));
    *name = kernel->name;
    return CUDA_SUCCESS;
}
