/* Paths of a container that has no mount namespace. */
#ifndef VGPU_MAPPED_PATHS_H
#define VGPU_MAPPED_PATHS_H

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

/* The path of a mount or device on the host: below $VGPU_MOCK_ROOT if that is set. */
static inline const char *mapped_path(const char *path, char buffer[PATH_MAX])
{
    const char *root = getenv("VGPU_MOCK_ROOT");
    return root != NULL && snprintf(buffer, PATH_MAX, "%s%s", root, path) < PATH_MAX ? buffer : path;
}

#endif
