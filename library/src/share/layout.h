/* Generated from vgpu_state by library/generate.py. Do not edit; run `make library-layout`. */
#pragma once

#include <stdint.h>

#define MANAGER_DIR "/etc/vgpu-manager"
#define LIMITS_PATH "/etc/vgpu-manager/config/vgpu.config"
#define PIDS_PATH "/etc/vgpu-manager/config/pids.config"
#define TOTALS_PATH "/etc/vgpu-manager/config/totals.config"
#define REGISTRY_PATH "/etc/vgpu-manager/registry/socket.sock"
#define LEDGER_DIR "/etc/vgpu-ledger"
#define LEDGER_NAME "ledger"
#define REAL_DRIVER_NAME "real-libcuda.so.1"

enum {
    LIMITS_MAGIC = 0x56474346,
    LIMITS_VERSION = 1,
    LIMITS_FILE_BYTES = 8192,
    LIMITS_SLOTS = 16,
};

/* What the monitor knows of the ledger. */
enum {
    LEDGER_VERSION = 1,
    LEDGER_ROWS = 1024,
    LEDGER_HEADER_BYTES = 8,
    LEDGER_ROW_BYTES = 392,
    LEDGER_MANAGED_COUNTER = 1,
    LEDGER_ROW_LOCKS = 2,
};

/* compatibility_mode has a mode if it has all of that mode's bits. */
enum {
    MODE_REGISTERS = 200,
    MODE_SEES_OWN_PIDS = 100,
};

struct limits_slot {
    uint32_t sequence;
    uint32_t unused;
    char uuid[48];
    uint64_t memory_bytes;
    uint64_t real_memory_bytes;
    int32_t cores_percent;
    int32_t ceiling_percent;
    int32_t core_limit;
    int32_t hard_limit;
    int32_t memory_limit;
    int32_t oversold;
    int32_t is_active;
    char padding[28];
};

struct limits_file {
    uint32_t magic;
    uint32_t version;
    uint32_t region_bytes;
    uint32_t slot_count;
    int32_t cuda_major;
    int32_t cuda_minor;
    char driver_version[32];
    char padding_1[72];
    char pod_uid[48];
    char pod_name[64];
    char pod_namespace[64];
    char container_name[64];
    char register_uuid[48];
    int32_t compatibility_mode;
    int32_t sm_watcher;
    int32_t vmem_node;
    char padding_2[84];
    struct limits_slot slots[LIMITS_SLOTS];
};

/* Python packs the fields, so the compiler must add no padding. */
static_assert(sizeof(struct limits_file) == 2560, "the layout differs from vgpu_state's");
