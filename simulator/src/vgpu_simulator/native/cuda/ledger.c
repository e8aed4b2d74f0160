/* The ledger consists of POSIX read locks on the mock NVML's library file, which all users of one simulated driver share.
 *
 * The offset of a lock selects the GPU, and its length is the number of MiB. This gives the behaviour of the open kernel modules
 * without a daemon or a writable mount: an entry disappears with its process, and each reader sees PIDs of its own namespace.
 *
 * A process loses its locks when it closes any descriptor of the file, so it must load NVML before it creates a context.
 */
#include "ledger.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

/* An offset has the minor, then 32 random bits for the process (PIDs repeat across namespaces), then room for 4 TiB. */
enum { PROCESS_SHIFT = 22, GPU_SHIFT = 54 };

static pthread_once_t once = PTHREAD_ONCE_INIT;
static int file = -1;
static uint32_t process_key;

static void open_file(void)
{
    char name[PATH_MAX];
    Dl_info library;
    const char *state = getenv("VGPU_MOCK_NVML");
    if (file >= 0 || dladdr((void *)open_file, &library) == 0 || getrandom(&process_key, sizeof process_key, 0) < 0)
        return;
    snprintf(name, sizeof name, "%s", state != NULL && state[0] != '\0' ? state : library.dli_fname);
    int directory = open(dirname(name), O_RDONLY | O_CLOEXEC);
    file = openat(directory, "libnvidia-ml.so.1", O_RDONLY | O_CLOEXEC);
    if (file < 0)
        file = directory; /* of a state file that has no library beside it */
    else
        close(directory);
}

__attribute__((destructor)) static void close_file(void)
{
    if (file >= 0)
        close(file);
}

void ledger_open(const char *library)
{
    file = open(library, O_RDONLY | O_CLOEXEC);
}

bool ledger_hold(uint64_t minor, uint64_t mib)
{
    pthread_once(&once, open_file);
    off_t start = (off_t)minor << GPU_SHIFT | (off_t)process_key << PROCESS_SHIFT;
    struct flock held = {.l_type = F_RDLCK, .l_start = start, .l_len = (off_t)mib};
    struct flock rest = {.l_type = F_UNLCK, .l_start = start + held.l_len, .l_len = (1 << PROCESS_SHIFT) - held.l_len};
    return fcntl(file, F_SETLK, &held) == 0 && fcntl(file, F_SETLK, &rest) == 0;
}

/* The kernel returns any one lock of a range. Unlike F_GETLK, F_OFD_GETLK also returns the caller's own. */
static void add_range(struct gpu *gpu, off_t start, off_t end)
{
    struct flock found = {.l_type = F_WRLCK, .l_start = start, .l_len = end - start};
    if (start >= end || fcntl(file, F_OFD_GETLK, &found) != 0 || found.l_type == F_UNLCK || found.l_len == 0)
        return;
    gpu->used_mib += (uint64_t)found.l_len;
    if (found.l_pid > 0 && gpu->process_count < MAX_PROCESSES)
        gpu->processes[gpu->process_count++] =
            (nvmlProcessInfo_t){(unsigned)found.l_pid, (uint64_t)found.l_len << 20, NVML_NO_INSTANCE, NVML_NO_INSTANCE};
    add_range(gpu, start, found.l_start);
    add_range(gpu, found.l_start + found.l_len, end);
}

void ledger_add_to(struct gpu *gpu)
{
    pthread_once(&once, open_file);
    add_range(gpu, (off_t)gpu->minor << GPU_SHIFT, (off_t)(gpu->minor + 1) << GPU_SHIFT);
}
