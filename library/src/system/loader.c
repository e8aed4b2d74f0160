#include "system/loader.h"

#include "system/libdl.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static dlopen_function *find_next_dlopen(void)
{
    if (dlsym == nullptr)
        return libdl_find("dlopen");
    void *next = dlsym(RTLD_NEXT, "dlopen");
    /* Unless the library is preloaded, libc comes before it. */
    return next != nullptr ? next : dlsym(RTLD_DEFAULT, "dlopen");
}

dlopen_function *loader_next_dlopen(void)
{
    static dlopen_function *_Atomic known;
    dlopen_function *next = known;
    if (next == nullptr) {
        next = find_next_dlopen();
        known = next;
    }
    return next;
}

void *loader_open(const char *name, int flags)
{
    return loader_next_dlopen()(name, flags);
}

/* Returns the directories that the loader searches for the code at an address, or nullptr. The caller frees them. */
static Dl_serinfo *search_path_of(const void *address)
{
    Dl_info file;
    void *handle = nullptr;
    /* musl lacks this function, and searches the same directories for every caller. */
    if (LIBDL(dladdr1) == nullptr || LIBDL(dladdr1)(address, &file, &handle, RTLD_DL_LINKMAP) == 0)
        return nullptr;
    Dl_serinfo size;
    if (LIBDL(dlinfo)(handle, RTLD_DI_SERINFOSIZE, &size) != 0)
        return nullptr;
    Dl_serinfo *path = malloc(sizeof size + size.dls_size);
    if (path == nullptr)
        return nullptr;
    *path = size;
    LIBDL(dlinfo)(handle, RTLD_DI_SERINFO, path);
    return path;
}

static const char *directory_at(const Dl_serinfo *path, unsigned index)
{
    const Dl_serpath *directories = path->dls_serpath; /* It is declared with one element, and has dls_cnt. */
    return directories[index].dls_name;
}

/* Returns how many directories of the caller's path come before those with which both paths end. */
static unsigned count_callers_directories(const Dl_serinfo *callers, const Dl_serinfo *ours)
{
    unsigned count = callers->dls_cnt;
    unsigned our_count = ours->dls_cnt;
    while (count > 0 && our_count > 0 && strcmp(directory_at(callers, count - 1), directory_at(ours, our_count - 1)) == 0) {
        count--;
        our_count--;
    }
    return count;
}

static void *open_in_callers_directories(const void *caller, const char *name, int flags)
{
    Dl_serinfo *callers = search_path_of(caller);
    Dl_serinfo *ours = search_path_of(loader_open);
    unsigned count = callers != nullptr && ours != nullptr ? count_callers_directories(callers, ours) : 0;
    void *library = nullptr;
    for (unsigned i = 0; i < count && library == nullptr; i++) {
        char path[PATH_MAX];
        if (snprintf(path, sizeof path, "%s/%s", directory_at(callers, i), name) < (int)sizeof path)
            library = loader_open(path, flags);
    }
    free(callers);
    free(ours);
    return library;
}

/* The default directories are left to the loader, because it reads ld.so.cache before them. NVIDIA's hook enable-cuda-compat
 * selects an image's own driver through that file. */
void *loader_open_for(const void *caller, const char *name, int flags)
{
    if (strchr(name, '/') != nullptr)
        return loader_open(name, flags);
    void *library = loader_open(name, flags | RTLD_NOLOAD);
    if (library == nullptr)
        library = open_in_callers_directories(caller, name, flags);
    if (library == nullptr)
        library = loader_open(name, flags);
    return library;
}

/* Returns the program's libdl if the library is in a namespace of dlmopen, or nullptr. Before glibc 2.34, the libdl of such a
 * namespace frees an error's text into the wrong heap. */
static void *outer_libdl(void *library)
{
    Lmid_t namespace = LM_ID_BASE;
    if (dlmopen == nullptr || dlinfo(library, RTLD_DI_LMID, &namespace) != 0 || namespace == LM_ID_BASE)
        return nullptr;
    return dlmopen(LM_ID_BASE, "libdl.so.2", RTLD_LAZY | RTLD_NOLOAD);
}

void *loader_find(void *library, const char *name)
{
    typeof(dlsym) *find = LIBDL(dlsym);
    typeof(dlerror) *clear_error = LIBDL(dlerror);
    void *libdl = outer_libdl(library);
    if (libdl != nullptr) {
        clear_error = find(libdl, "dlerror");
        find = find(libdl, "dlsym");
    }
    void *function = find(library, name);
    if (function == nullptr)
        clear_error();
    return function;
}

bool loader_is_own_address(const void *address)
{
    Dl_info found;
    Dl_info own;
    return LIBDL(dladdr)(address, &found) != 0 && LIBDL(dladdr)(loader_open, &own) != 0 && found.dli_fbase == own.dli_fbase;
}
