/* Prints cuDriverGetVersion of each library that it is given by name. The real libcuda answers that without a GPU. */
#include <dlfcn.h>
#include <stdio.h>

int main(int count, char **names)
{
    for (int i = 1; i < count; i++) {
        int version;
        void *library = dlopen(names[i], RTLD_NOW);
        int (*get_version)(int *) = library == NULL ? NULL : dlsym(library, "cuDriverGetVersion");
        if (get_version == NULL || get_version(&version) != 0) {
            fprintf(stderr, "%s: no CUDA version\n", names[i]);
            return 1;
        }
        printf("%d\n", version);
    }
    return 0;
}
