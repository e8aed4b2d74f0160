/* The functions of libdl, without a dependency on it. Call them as LIBDL(dlsym)(handle, name).
 *
 * Every dynamic program of the container loads this library, and an image may have only the files that its programs need. Since
 * glibc 2.34, and in musl, these functions are in libc. Before, they are null in a program that does not link to libdl. libc can
 * still load a module into it, as for NSS, whose calls of dlopen then reach the hook.
 */
#pragma once

#include <dlfcn.h>
#include <stddef.h>

#pragma weak dladdr
#pragma weak dladdr1
#pragma weak dlclose
#pragma weak dlerror
#pragma weak dlinfo
#pragma weak dlmopen
#pragma weak dlsym

#define LIBDL(name) ((name) != nullptr ? (name) : (typeof(&(name)))libdl_find(#name))

/* Loads libdl, and returns one of its functions. Returns nullptr in musl, and since glibc 2.34. */
void *libdl_find(const char *name);
