/* Leads programs to the hooks, whether they use dlsym or cuGetProcAddress, and the hooks to the driver.
 *
 * Source of the behaviour: vgpu-manager library/src/loader.c, cuda_hook.c.
 */
#include "control.h"

#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

/* glibc takes the return address for the caller, whose RTLD_NEXT and RUNPATH count. A tail call preserves it. */
#define TAIL_CALLS __attribute__((optimize("O2")))

#define ONLY(name) HOOK CUresult name();
#define ALSO(base, version) ONLY(base##version)
#include "hooks.h"
#undef ONLY
#undef ALSO

static const struct hook {
    const char *name, *driver_name;
    void *function;
} hooks[] = {
#define ONLY(name) {#name, #name, name},
#define ALSO(base, version) ONLY(base##version){#base, #base #version, base##version},
#include "hooks.h"
    {0},
};

typedef void *dlsym_function(void *, const char *);
typedef void *dlopen_function(const char *, int);

static dlsym_function *libc_dlsym(void)
{
    static dlsym_function *function;
    return function ?: (function = dlvsym(RTLD_NEXT, "dlsym", "GLIBC_2.34"));
}

static CUresult not_found(void)
{
    return CUDA_ERROR_NOT_FOUND;
}

/* The real library opens the file with the version in /proc/driver/nvidia/version, which test machines lack. */
void *driver_function(enum driver_library library, const char *name)
{
    static void *handles[2];
    const char *versions[] = {control_limits()->driver_version, "1"};
    for (unsigned i = 0; i < 2 && handles[library] == NULL; i++) {
        char file[64];
        snprintf(file, sizeof file, "%s.%s", library == LIBCUDA ? "libcuda.so" : "libnvidia-ml.so", versions[i]);
        handles[library] = dlopen(file, RTLD_NOW);
    }
    if (handles[library] == NULL)
        control_fatal(name, "not found in the driver");
    return libc_dlsym()(handles[library], name) ?: (void *)not_found;
}

TAIL_CALLS HOOK void *dlsym(void *handle, const char *name)
{
    if (handle != RTLD_NEXT || !has_defect("rtld-next-bypass"))
        for (const struct hook *hook = hooks; hook->name != NULL; hook++)
            if (strcmp(name, hook->name) == 0)
                return hook->function;
    if (handle == RTLD_NEXT && has_defect("rtld-next-self")) {
        void *volatile after_this_library = libc_dlsym()(handle, name); /* volatile prevents the tail call */
        return after_this_library;
    }
    return libc_dlsym()(handle, name);
}

/* Code that is loaded with RTLD_DEEPBIND would bind to the driver and to libc's dlsym. Not a HOOK: dra-plugin's validation
 * replaces dlopen for this library. */
TAIL_CALLS __attribute__((visibility("default"))) void *dlopen(const char *file, int flags)
{
    static dlopen_function *libc_dlopen;
    if (libc_dlopen == NULL)
        libc_dlopen = dlvsym(RTLD_NEXT, "dlopen", "GLIBC_2.34");
    return libc_dlopen(file, has_defect("deepbind-bypass") ? flags : flags & ~RTLD_DEEPBIND);
}

/* The driver has chosen the version, so its answer is matched by address. */
static void *hook_for(const char *symbol, void *function)
{
    if (has_defect("proc-address-initializes"))
        cuInit(0);
    if (function == NULL || has_defect("proc-address-unhooked"))
        return function;
    for (const struct hook *hook = hooks; hook->name != NULL; hook++)
        if (strncmp(hook->name, symbol, strlen(symbol)) == 0 && driver_function(LIBCUDA, hook->driver_name) == function)
            return hook->function;
    bool has_newer_version = strcmp(symbol, "cuCtxSynchronize") == 0 || strcmp(symbol, "cuCtxGetDevice") == 0;
    return has_newer_version && has_defect("proc-address-wrong-version") ? driver_function(LIBCUDA, symbol) : function;
}

HOOK CUresult cuGetProcAddress(const char *symbol, void **function, int version, cuuint64_t flags)
{
    REQUIRE(CUDA(cuGetProcAddress, symbol, function, version, flags));
    *function = hook_for(symbol, *function);
    return CUDA_SUCCESS;
}

HOOK CUresult cuGetProcAddress_v2(const char *symbol, void **function, int version, cuuint64_t flags, void *status)
{
    REQUIRE(CUDA(cuGetProcAddress_v2, symbol, function, version, flags, status));
    *function = hook_for(symbol, *function);
    return CUDA_SUCCESS;
}
