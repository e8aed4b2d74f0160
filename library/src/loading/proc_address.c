/* cuGetProcAddress, through which the CUDA runtime finds every function.
 *
 * The driver chooses the version and the kind of default stream. Its answer is replaced only if that very function is wrapped, so
 * a program never gets a function with another signature.
 */
#include "driver/driver.h"
#include "driver/hooks.h"

#define RETURN_HOOK_IF_SAME(name, ...) \
    if (function == (void *)driver->name) \
        return (void *)name;

static void *hook_or_same(const struct cuda_functions *driver, void *function)
{
    CUDA_HOOKS(RETURN_HOOK_IF_SAME)
    return function;
}

CUresult cuGetProcAddress(const char *name, void **function, int version, cuuint64_t flags)
{
    const struct cuda_functions *driver = cuda();
    RETURN_ON_ERROR(driver->cuGetProcAddress(name, function, version, flags));
    if (function != nullptr)
        *function = hook_or_same(driver, *function);
    return CUDA_SUCCESS;
}

CUresult cuGetProcAddress_v2(const char *name, void **function, int version, cuuint64_t flags,
                             CUdriverProcAddressQueryResult *status)
{
    const struct cuda_functions *driver = cuda();
    RETURN_ON_ERROR(driver->cuGetProcAddress_v2(name, function, version, flags, status));
    if (function != nullptr)
        *function = hook_or_same(driver, *function);
    return CUDA_SUCCESS;
}
