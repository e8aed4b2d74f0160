/* Two locks of open file descriptions show who uses a row, so the kernel releases them however a process ends.
 *
 * The owner's lock ends with the process, and the row's counters with it. The family's lock is inherited by forked children. They
 * also inherit the driver's descriptors, so NVML keeps listing the dead parent's memory, and the row keeps its PID.
 *
 * A mapping holds each lock instead of a descriptor, because a program may close or reuse any descriptor.
 */
#include "share/ledger.h"

#include "system/log.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define LEDGER_PATH LEDGER_DIR "/" LEDGER_NAME

enum lock { OWNER_LOCK, FAMILY_LOCK, LOCKS };

enum { ALLOCATION_ATTEMPTS = 100 };

static_assert(offsetof(struct ledger, rows) == LEDGER_HEADER_BYTES, "the header differs from vgpu_state's");
static_assert(sizeof(struct ledger_row) == LEDGER_ROW_BYTES, "a row differs from vgpu_state's");
static_assert((int)COUNTER_MANAGED == LEDGER_MANAGED_COUNTER, "the counters differ from vgpu_state's");
static_assert(OWNER_LOCK == 0 && (int)LOCKS == LEDGER_ROW_LOCKS, "the locks differ from vgpu_state's");

static struct ledger *_Atomic current;
static struct ledger private_ledger;
static _Atomic ino_t mapped_inode;
static struct ledger_row *_Atomic own_row;
static _Atomic pid_t row_owner;

/* The file gets its name only once every user may write it. Processes that race all end up with the first one's. */
static void create_file(void)
{
    int directory = open(LEDGER_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0)
        return;
    char draft[sizeof "4294967295"];
    (void)snprintf(draft, sizeof draft, "%u", (unsigned)geteuid());
    int fd = openat(directory, draft, O_RDWR | O_CREAT | O_CLOEXEC, 0666);
    if (fd >= 0) {
        if (fchmod(fd, 0666) == 0)
            linkat(directory, draft, directory, LEDGER_NAME, 0);
        unlinkat(directory, draft, 0);
        close(fd);
    }
    close(directory);
}

static int open_file(void)
{
    int fd = open(LEDGER_PATH, O_RDWR | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT) {
        create_file();
        fd = open(LEDGER_PATH, O_RDWR | O_CLOEXEC);
    }
    return fd;
}

/* Returns 0 for an invalid descriptor. */
static ino_t inode_of(int fd)
{
    struct stat status;
    return fstat(fd, &status) == 0 ? status.st_ino : 0;
}

/* Returns -1 if the path no longer names the mapped file, because locks on another file say nothing about its rows. */
static int reopen_file(void)
{
    if (ledger() == &private_ledger)
        return -1;
    int fd = open_file();
    if (fd >= 0 && inode_of(fd) != mapped_inode) {
        close(fd);
        return -1;
    }
    return fd;
}

/* On a full tmpfs, touching a page that is not allocated would raise SIGBUS. */
static bool allocate_file(int fd)
{
    int error = EINTR;
    for (int attempt = 0; attempt < ALLOCATION_ATTEMPTS && error == EINTR; attempt++)
        error = posix_fallocate(fd, 0, sizeof(struct ledger));
    return error == 0;
}

static struct ledger *map_file(void)
{
    int fd = open_file();
    if (fd < 0)
        return &private_ledger;
    struct ledger *mapped = MAP_FAILED;
    if (allocate_file(fd))
        mapped = mmap(nullptr, sizeof *mapped, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    mapped_inode = inode_of(fd);
    close(fd);
    return mapped == MAP_FAILED ? &private_ledger : mapped;
}

struct ledger *ledger(void)
{
    struct ledger *known = current;
    if (known != nullptr)
        return known;
    struct ledger *mapped = map_file();
    if (atomic_compare_exchange_strong(&current, &known, mapped))
        return mapped;
    if (mapped != &private_ledger)
        munmap(mapped, sizeof *mapped);
    return known;
}

unsigned ledger_row_count(void)
{
    unsigned count = ledger()->used_rows;
    return count < LEDGER_ROWS ? count : LEDGER_ROWS;
}

static bool set_lock(int fd, unsigned row, enum lock lock, short type)
{
    struct flock range = {.l_type = type, .l_whence = SEEK_SET, .l_start = (off_t)row * LOCKS + lock, .l_len = 1};
    return fcntl(fd, F_OFD_SETLK, &range) == 0;
}

static bool try_lock(int fd, unsigned row, enum lock lock)
{
    return set_lock(fd, row, lock, F_WRLCK);
}

static void unlock(int fd, unsigned row, enum lock lock)
{
    set_lock(fd, row, lock, F_UNLCK);
}

/* Returns LEDGER_ROWS if no row is free. */
static unsigned lock_free_row(int owner_fd, int family_fd)
{
    for (unsigned row = 0; row < LEDGER_ROWS; row++) {
        if (!try_lock(owner_fd, row, OWNER_LOCK))
            continue;
        if (try_lock(family_fd, row, FAMILY_LOCK))
            return row;
        unlock(owner_fd, row, OWNER_LOCK);
    }
    return LEDGER_ROWS;
}

/* Keeps the locks of a descriptor after it is closed. `advice` says whether forked children keep them too. */
static bool hold_locks(int fd, int advice)
{
    void *page = mmap(nullptr, 1, PROT_NONE, MAP_SHARED, fd, 0);
    return page != MAP_FAILED && madvise(page, 1, advice) == 0;
}

/* Returns LEDGER_ROWS on failure. */
static unsigned hold_free_row(void)
{
    int owner_fd = reopen_file();
    int family_fd = reopen_file();
    unsigned row = LEDGER_ROWS;
    if (owner_fd >= 0 && family_fd >= 0 && hold_locks(owner_fd, MADV_DONTFORK) && hold_locks(family_fd, MADV_DOFORK))
        row = lock_free_row(owner_fd, family_fd);
    if (owner_fd >= 0)
        close(owner_fd);
    if (family_fd >= 0)
        close(family_fd);
    return row;
}

static void clear_counters(struct ledger_row *row)
{
    for (int slot = 0; slot < LIMITS_SLOTS; slot++)
        for (int counter = 0; counter < COUNTERS; counter++)
            row->bytes[slot][counter] = 0;
}

static void include_row(unsigned row)
{
    uint32_t count = ledger()->used_rows;
    while (count <= row && !atomic_compare_exchange_weak(&ledger()->used_rows, &count, row + 1))
        continue;
}

void ledger_take_row(void)
{
    unsigned index = hold_free_row();
    if (index == LEDGER_ROWS) {
        log_line("cannot use " LEDGER_PATH ", so the container's processes do not share their managed memory and compute "
                 "limits; restart the container");
        current = &private_ledger;
        index = 0;
    }
    struct ledger_row *row = &ledger()->rows[index];
    row->pid = 0;
    row->pid_namespace = ledger_pid_namespace();
    clear_counters(row);
    include_row(index);
    ledger()->version = LEDGER_VERSION;
    own_row = row;
    row_owner = getpid();
}

struct ledger_row *ledger_own_row(void)
{
    return row_owner == getpid() ? own_row : nullptr;
}

uint32_t ledger_pid_namespace(void)
{
    const struct ledger_row *row = ledger_own_row();
    if (row != nullptr)
        return row->pid_namespace;
    struct stat status;
    return stat("/proc/self/ns/pid", &status) == 0 ? (uint32_t)status.st_ino : 0;
}

void ledger_add(int slot, enum counter counter, uint64_t bytes)
{
    own_row->bytes[slot][counter] += bytes;
}

void ledger_subtract(int slot, enum counter counter, uint64_t bytes)
{
    own_row->bytes[slot][counter] -= bytes;
}

/* Holding the locks keeps a new process from taking the row meanwhile. */
static void clear_if_dead(int fd, unsigned index)
{
    if (!try_lock(fd, index, OWNER_LOCK))
        return;
    struct ledger_row *row = &ledger()->rows[index];
    clear_counters(row);
    if (try_lock(fd, index, FAMILY_LOCK)) {
        row->pid = 0;
        unlock(fd, index, FAMILY_LOCK);
    }
    unlock(fd, index, OWNER_LOCK);
}

void ledger_clear_dead_rows(void)
{
    int fd = reopen_file();
    if (fd < 0)
        return;
    unsigned count = ledger_row_count();
    for (unsigned index = 0; index < count; index++)
        clear_if_dead(fd, index);
    close(fd);
}
