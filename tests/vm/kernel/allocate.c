/*
 * allocate [--hold] DEVICE BYTES...
 *
 * Makes each allocation on a GPU of test_gpu.c, keeps those that succeed, and prints "granted" or "refused" for each on one line.
 * With --hold it keeps running, and SIGUSR1 frees its memory. It is linked statically, so no library can be preloaded into it.
 */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static bool allocate(const char *device, const char *bytes)
{
    int file = open(device, O_WRONLY);
    if (file < 0)
        err(1, "cannot open %s", device);
    if (write(file, bytes, strlen(bytes)) >= 0)
        return true;
    if (errno != ENOMEM)
        err(1, "cannot allocate %s bytes on %s", bytes, device);
    close(file);
    return false;
}

int main(int argc, char **argv)
{
    bool holds = argc > 1 && strcmp(argv[1], "--hold") == 0;
    int device = 1 + holds;
    if (argc < device + 2)
        errx(2, "usage: allocate [--hold] DEVICE BYTES...");

    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGUSR1);
    sigprocmask(SIG_BLOCK, &signals, NULL);

    for (int i = device + 1; i < argc; i++)
        printf("%s%c", allocate(argv[device], argv[i]) ? "granted" : "refused", i + 1 < argc ? ' ' : '\n');
    fflush(stdout);

    while (holds)
        if (sigwaitinfo(&signals, NULL) == SIGUSR1)
            closefrom(STDERR_FILENO + 1);
    return 0;
}
