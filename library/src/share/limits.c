#include "share/limits.h"

#include "system/cancellation.h"
#include "system/log.h"
#include "system/sizes.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* No GPU has a pebibyte. With this bound, sums of sizes that fit a share cannot overflow. */
#define MAX_SHARE_BYTES (UINT64_C(1) << 50)

enum { SLOT_READ_ATTEMPTS = 64 };

static bool has_valid_head(const struct limits_file *file)
{
    return file->magic == LIMITS_MAGIC && file->version == LIMITS_VERSION && file->region_bytes == sizeof *file &&
           file->slot_count == LIMITS_SLOTS;
}

static const struct limits_file *map_file(void)
{
    DEFER_CANCELLATION();
    int fd = open(LIMITS_PATH, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return nullptr;
    struct limits_file *file = MAP_FAILED;
    if (lseek(fd, 0, SEEK_END) == LIMITS_FILE_BYTES)
        file = mmap(nullptr, sizeof *file, PROT_READ, MAP_SHARED, fd, 0);
    close(fd);
    if (file == MAP_FAILED)
        return nullptr;
    if (!has_valid_head(file)) {
        munmap(file, sizeof *file);
        return nullptr;
    }
    return file;
}

const struct limits_file *limits_file(void)
{
    static const struct limits_file *_Atomic mapped;
    const struct limits_file *file = mapped;
    if (file != nullptr)
        return file;
    file = map_file();
    if (file != nullptr)
        mapped = file;
    return file;
}

/* The sequence is odd while dra-plugin writes. If dra-plugin died meanwhile it stays odd, and the slot is used as it is. */
static struct limits_slot read_slot(const struct limits_slot *slot)
{
    struct limits_slot copy;
    for (int attempt = 0; attempt < SLOT_READ_ATTEMPTS; attempt++) {
        uint32_t sequence = __atomic_load_n(&slot->sequence, __ATOMIC_ACQUIRE);
        copy = *slot;
        __atomic_thread_fence(__ATOMIC_ACQUIRE);
        if (sequence % 2 == 0 && __atomic_load_n(&slot->sequence, __ATOMIC_RELAXED) == sequence)
            break;
    }
    return copy;
}

static bool is_percentage(int32_t value)
{
    return value >= 0 && value <= 100;
}

static bool is_valid(const struct limits_slot *slot)
{
    return slot->memory_bytes <= MAX_SHARE_BYTES && is_percentage(slot->cores_percent) && is_percentage(slot->ceiling_percent) &&
           slot->uuid[sizeof slot->uuid - 1] == '\0';
}

/* The slot's flags only repeat what its numbers say. They are ignored, so no flag can turn a limit off. */
static bool read_limits(const struct limits_file *file, int index, struct limits *limits)
{
    struct limits_slot slot = read_slot(&file->slots[index]);
    if (!slot.is_active)
        return false;
    if (!is_valid(&slot)) {
        LOG_ONCE("slot %d of " LIMITS_PATH " is invalid, so its GPU is unavailable; recreate the pod", index);
        return false;
    }
    int cores_percent = slot.cores_percent == 0 ? 100 : slot.cores_percent;
    *limits = (struct limits){
        .slot = index,
        .uuid = file->slots[index].uuid,
        .memory_bytes = slot.memory_bytes,
        .resident_bytes = size_min(slot.real_memory_bytes, slot.memory_bytes),
        .cores_percent = cores_percent,
        .ceiling_percent = slot.ceiling_percent > cores_percent ? slot.ceiling_percent : cores_percent,
    };
    return true;
}

bool limits_of_gpu(const char *uuid, struct limits *limits)
{
    const struct limits_file *file = limits_file();
    if (file == nullptr)
        return false;
    for (int index = 0; index < LIMITS_SLOTS; index++) {
        const struct limits_slot *slot = &file->slots[index];
        if (strncmp(slot->uuid, uuid, sizeof slot->uuid) == 0 && read_limits(file, index, limits))
            return true;
    }
    return false;
}

bool limits_of_only_gpu(struct limits *limits)
{
    const struct limits_file *file = limits_file();
    if (file == nullptr)
        return false;
    int count = 0;
    int last = 0;
    for (int index = 0; index < LIMITS_SLOTS; index++) {
        if (__atomic_load_n(&file->slots[index].is_active, __ATOMIC_RELAXED)) {
            count++;
            last = index;
        }
    }
    return count == 1 && read_limits(file, last, limits);
}

bool limits_has_compute_limit(void)
{
    const struct limits_file *file = limits_file();
    if (file == nullptr)
        return false;
    for (int index = 0; index < LIMITS_SLOTS; index++) {
        int32_t percent = __atomic_load_n(&file->slots[index].cores_percent, __ATOMIC_RELAXED);
        if (percent > 0 && percent < 100)
            return true;
    }
    return false;
}
