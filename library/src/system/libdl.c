#include "system/libdl.h"

/* These are private to glibc, but it has them in all the releases that have a separate libdl, which no longer change. */
/* NOLINTBEGIN(bugprone-reserved-identifier) */
[[gnu::weak]] void *__libc_dlopen_mode(const char *name, int flags);
[[gnu::weak]] void *__libc_dlsym(void *library, const char *name);
/* NOLINTEND(bugprone-reserved-identifier) */

void *libdl_find(const char *name)
{
    if (__libc_dlopen_mode == nullptr)
        return nullptr;
    void *libdl = __libc_dlopen_mode("libdl.so.2", RTLD_LAZY);
    return libdl == nullptr ? nullptr : __libc_dlsym(libdl, name);
}
