/* The dynamic loader, without the library's own dlopen. */
#pragma once

typedef void *dlopen_function(const char *name, int flags);

/* Returns the dlopen that programs would call without this library. */
dlopen_function *loader_next_dlopen(void);

void *loader_open(const char *name, int flags);

/* Opens a library as the code at the address `caller` would, with the RUNPATH of its file. */
void *loader_open_for(const void *caller, const char *name, int flags);

/* Returns a function of an open library, or nullptr. It leaves no error for the program to find. */
void *loader_find(void *library, const char *name);

bool loader_is_own_address(const void *address);
