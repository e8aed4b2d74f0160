/* Counts managed memory. The real library shares its count in /tmp/.vmem_node, which tests outside a container cannot give it.
 *
 * Here each process holds a read lock on the container's config directory, with one byte for each KiB, as in cuda/ledger.c.
 */
#include "control.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { PROCESS_SHIFT = 34, SLOT_SHIFT = 56 }; /* room for 16 TiB, then for 2^22 PIDs */

struct allocation {
    CUdeviceptr address;
    size_t bytes;
    unsigned slot;
    struct allocation *next;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct allocation *allocations;
static volatile uint64_t own_bytes[VGPU_SLOTS];
static int directory = -1;

static unsigned slot_of(const char *uuid)
{
    unsigned slot = 0;
    while (slot < VGPU_SLOTS - 1 && strcmp(control_limits()->slots[slot].uuid, uuid) != 0)
        slot++;
    return slot;
}

static void set_count(unsigned slot, uint64_t bytes)
{
    off_t start = (off_t)slot << SLOT_SHIFT | (off_t)getpid() << PROCESS_SHIFT, kib = (off_t)(bytes >> 10);
    own_bytes[slot] = bytes;
    if (kib > 0)
        fcntl(directory, F_SETLK, &(struct flock){.l_type = F_RDLCK, .l_start = start, .l_len = kib});
    fcntl(directory, F_SETLK, &(struct flock){.l_type = F_UNLCK, .l_start = start + kib, .l_len = (1L << PROCESS_SHIFT) - kib});
}

/* F_GETLK returns any one lock of another process. */
static uint64_t others_kib(off_t start, off_t end)
{
    struct flock found = {.l_type = F_WRLCK, .l_start = start, .l_len = end - start};
    if (start >= end || fcntl(directory, F_GETLK, &found) != 0 || found.l_type == F_UNLCK || found.l_len == 0)
        return 0;
    return (uint64_t)found.l_len + others_kib(start, found.l_start) + others_kib(found.l_start + found.l_len, end);
}

static void open_directory(void)
{
    directory = open(MANAGER_DIR "/config", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static void open_directory_once(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, open_directory);
}

uint64_t managed_bytes(const char *uuid)
{
    off_t slot = slot_of(uuid);
    open_directory_once();
    return own_bytes[slot] + (others_kib(slot << SLOT_SHIFT, (slot + 1) << SLOT_SHIFT) << 10);
}

void managed_add(const char *uuid, CUdeviceptr address, size_t bytes)
{
    struct allocation *added = malloc(sizeof *added);
    if (added == NULL)
        control_fatal("malloc", "failed");
    open_directory_once();
    pthread_mutex_lock(&lock);
    *added = (struct allocation){address, bytes, slot_of(uuid), allocations};
    allocations = added;
    set_count(added->slot, own_bytes[added->slot] + bytes);
    pthread_mutex_unlock(&lock);
}

bool managed_remove(CUdeviceptr address)
{
    pthread_mutex_lock(&lock);
    struct allocation **link = &allocations;
    while (*link != NULL && (*link)->address != address)
        link = &(*link)->next;
    struct allocation *found = *link;
    bool is_counted = found != NULL;
    if (is_counted) {
        *link = found->next;
        set_count(found->slot, own_bytes[found->slot] > found->bytes ? own_bytes[found->slot] - found->bytes : 0);
        free(found);
    }
    pthread_mutex_unlock(&lock);
    return is_counted;
}

void managed_forget_all(void)
{
    for (unsigned slot = 0; slot < VGPU_SLOTS; slot++)
        set_count(slot, 0);
}
