/* Shows the stand-in for the enforcement library its container's files where there is no mount namespace.
 *
 * Preloaded before that library, it redirects paths in MANAGER_DIR to the tree in $VGPU_MOCK_ROOT, which
 * vgpu_simulator.runtime.mount_tree builds. It replaces only the calls that the library makes.
 */
#undef _FORTIFY_SOURCE /* it defines some of these functions inline */
#include "mapped_paths.h"

#include <fcntl.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))

enum { MAX_ARGUMENTS = 16 };

static const char *redirect(const char *path, char buffer[PATH_MAX])
{
    return strncmp(path, MANAGER_DIR "/", sizeof MANAGER_DIR) == 0 ? mapped_path(path, buffer) : path;
}

EXPORT int open(const char *path, int flags, ...)
{
    char buffer[PATH_MAX];
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(arguments, mode_t) : 0;
    va_end(arguments);
    return openat(AT_FDCWD, redirect(path, buffer), flags, mode);
}

EXPORT FILE *fopen(const char *path, const char *mode)
{
    char buffer[PATH_MAX];
    return fopen64(redirect(path, buffer), mode);
}

/* The arguments are redirected too, because device-client is static. */
EXPORT int execl(const char *path, const char *first, ...)
{
    char program[PATH_MAX], buffers[MAX_ARGUMENTS][PATH_MAX], *redirected[MAX_ARGUMENTS + 1] = {(char *)first};
    const char *argument;
    va_list arguments;
    va_start(arguments, first);
    for (unsigned i = 1; i < MAX_ARGUMENTS && (argument = va_arg(arguments, const char *)) != NULL; i++)
        redirected[i] = (char *)redirect(argument, buffers[i]);
    va_end(arguments);
    return execv(redirect(path, program), redirected);
}
