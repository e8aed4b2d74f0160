/* Opens the libraries that it is given by name, as a program for CUDA does, and prints where the loader has found each. */
#include <dlfcn.h>
#include <link.h>
#include <stdio.h>

int main(int count, char **names)
{
    for (int i = 1; i < count; i++) {
        struct link_map *found;
        void *library = dlopen(names[i], RTLD_LAZY);
        if (library == NULL || dlinfo(library, RTLD_DI_LINKMAP, &found) != 0) {
            fprintf(stderr, "%s\n", dlerror());
            return 1;
        }
        puts(found->l_name);
    }
    return 0;
}
