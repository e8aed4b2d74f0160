/* A CUDA process as a client of the stand-in for nvidia-cuda-mps-control. Without a daemon it runs without MPS, as a real one does. */
#include "../mps/daemon.h"
#include "driver.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* The daemon counts a client for as long as its connection lasts, so it stays open. */
static int connect_to_daemon(void)
{
    static int daemon = -1;
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const char *directory = getenv("CUDA_MPS_PIPE_DIRECTORY") ?: "/tmp/nvidia-mps";
    if (daemon >= 0)
        return daemon;
    snprintf(address.sun_path, sizeof address.sun_path, "%s/control", directory);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (connect(fd, (struct sockaddr *)&address, sizeof address) != 0) {
        close(fd);
        return -1;
    }
    char answer;
    if (send(fd, &(char){PEER_IS_CLIENT}, 1, MSG_NOSIGNAL) != 1 || read(fd, &answer, 1) != 1)
        shutdown(fd, SHUT_RDWR); /* the next request fails */
    return daemon = fd;
}

/* $CUDA_MPS_PINNED_DEVICE_MEM_LIMIT, such as "0=1G,1=512M", can only lower the daemon's limit. */
static void lower_limit(struct device *device)
{
    for (const char *entry = getenv("CUDA_MPS_PINNED_DEVICE_MEM_LIMIT"); entry != NULL; entry = strchr(entry, ',')) {
        int ordinal;
        unsigned long mib;
        char unit;
        entry += *entry == ',';
        if (sscanf(entry, "%d=%lu%c", &ordinal, &mib, &unit) != 3 || ordinal != device_ordinal(device))
            continue;
        mib <<= unit == 'G' ? 10 : 0;
        if (device->pinned_limit_mib == 0 || mib < device->pinned_limit_mib)
            device->pinned_limit_mib = mib;
    }
}

CUresult mps_join(struct device *device)
{
    char line[2 * TEXT_SIZE], answer[64] = "";
    unsigned long mib;
    unsigned percent;
    int daemon = connect_to_daemon();
    if (daemon < 0)
        return CUDA_SUCCESS;
    int length = snprintf(line, sizeof line, CLIENT_ASKS_LIMITS " %s\n", device->mig ? device->mig->uuid : device->gpu->uuid);
    if (send(daemon, line, (size_t)length, MSG_NOSIGNAL) != length || read(daemon, answer, sizeof answer - 1) <= 0 ||
        sscanf(answer, "%lu %u", &mib, &percent) != 2)
        return CUDA_ERROR_MPS_CONNECTION_FAILED;
    device->is_mps_client = true;
    device->pinned_limit_mib = mib;
    device->multiprocessors = device->multiprocessors * percent / 100 ?: 1;
    lower_limit(device);
    return CUDA_SUCCESS;
}
