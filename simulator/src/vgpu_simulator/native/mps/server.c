/* A stand-in for nvidia-cuda-mps-server: it needs the driver's libcuda, and then does nothing until it is killed. */
#include <dlfcn.h>
#include <unistd.h>

int main(void)
{
    if (dlopen("libcuda.so.1", RTLD_NOW) == NULL || write(STDOUT_FILENO, "R", 1) != 1)
        return 1;
    for (;;)
        pause();
}
