/* Gives a program that opens the driver a front instead.
 *
 * A front has no code. It depends on this library, and then on the driver's SONAME. So dlsym on its handle finds the hooks first,
 * and everything else in the driver that the program chose. A program that links to the driver needs no front, because the
 * library is preloaded.
 */
#include "driver/hooks.h"
#include "share/layout.h"
#include "system/libdl.h"
#include "system/loader.h"

#include <string.h>

#define CUDA_FRONT MANAGER_DIR "/front/cuda.so"
#define NVML_FRONT MANAGER_DIR "/front/nvml.so"

#if __has_attribute(musttail)
#define TAIL_CALL __attribute__((musttail))
#else
#define TAIL_CALL /* Only the builds with sanitizers use such a compiler. */
#endif

static bool has_file_name(const char *path, const char *prefix)
{
    const char *slash = strrchr(path, '/');
    const char *name = slash == nullptr ? path : slash + 1;
    return strncmp(name, prefix, strlen(prefix)) == 0;
}

/* Returns nullptr for a file that is not the driver. */
static const char *front_of(const char *path)
{
    if (path == nullptr)
        return nullptr;
    if (has_file_name(path, "libcuda.so"))
        return CUDA_FRONT;
    if (has_file_name(path, "libnvidia-ml.so"))
        return NVML_FRONT;
    return nullptr;
}

static bool is_in_cuda_driver(const void *address)
{
    Dl_info file;
    if (LIBDL(dladdr)(address, &file) == 0 || file.dli_fname == nullptr)
        return false;
    return has_file_name(file.dli_fname, "libcuda.so") || has_file_name(file.dli_fname, REAL_DRIVER_NAME);
}

/* It is not inlined, so that a test can see that dlopen itself calls nothing through a pointer. */
[[gnu::noinline]] static void *open_with_front(const void *caller, const char *name, int flags)
{
    void *driver = loader_open_for(caller, name, flags);
    /* The driver gets what it would without this hook. It opens itself by name, in order to stay loaded. */
    if (driver == nullptr || is_in_cuda_driver(caller))
        return driver;
    void *front = loader_open(front_of(name), flags & ~RTLD_NOLOAD);
    /* Only the front's reference stays, so the program's dlclose unloads the driver. After a failure, dlclose would erase the
     * error that the program is about to read. */
    if (front != nullptr)
        LIBDL(dlclose)(driver);
    return front;
}

EXPORTED void *dlopen(const char *name, int flags)
{
    if (front_of(name) != nullptr)
        return open_with_front(__builtin_return_address(0), name, flags);
    /* The loader takes RUNPATH and $ORIGIN from the return address, which must therefore stay the caller's. */
    TAIL_CALL return loader_next_dlopen()(name, flags);
}
