/* The state of the fake driver: what one JSON file says.
 *
 * {"driver_version": "550.90.07", "nvml_version": "12.550.90.07", "cuda_driver_version": 12040,
 *  "gpus":   [{"uuid", "name", "minor", "memory_mib", "pci_bus_id", "compute_capability": [9, 0], "architecture": 9, ...}],
 *  "mig_profiles": [{"profile": 0, "id": 19, "slices": 1, "size": 1, "instances": 7, "starts": [0, 1], "memory_mib", ...}],
 *  "unsupported": ["nvmlDeviceGetProcessUtilization"], the functions that answer NOT_SUPPORTED on this board,
 *  "faults": [{"function": "nvmlDeviceGetCount_v2" or "*", "gpu": uuid of it or of a MIG device, or absent, "error": 15}],
 *  "events": [{"id": 1, "gpu": uuid, "type": 8, "data": 79}]}
 *
 * Instead of "error", a fault may have "hang": true, or "kill": true, which kills the caller before the call has any effect.
 *
 * A GPU with "mig_mode": 1 may have "mig_devices": [{"uuid", "profile_id": 19, "start": 0, "gpu_instance": 7}]; all GPUs are of one
 * board, whose profiles the file lists. "profile" is NVML's number for a shape, "id" the board's. "empty_instances" are the GPU
 * instances without a compute instance. The mock itself rewrites both lists, "time_slice" and "compute_mode"; see store.h.
 *
 * A GPU may have "ancestors": [0, 10, 50], the level of what it has in common with each GPU by index, and "nvlinks":
 * ["0000:0F:00.0", "switch", "cpu", null], the far end of each link: the address of a GPU, an NVSwitch that does not show its
 * address, the NPU of a POWER processor, or null where the link is down.
 *
 * A GPU may have "processes": [{"pid": 4711, "used_mib": 1024, "sm_percent": 30}], each a compute process. One on a MIG
 * device has its "gpu_instance" and "compute_instance". Each utilization sample goes to one of them; see samples.c. The GPU's
 * "sample_period_ms" and "sample_seed" set the period and the draws. The period 0 gives each process its exact utilization.
 *
 * A CUDA context takes the GPU's "context_mib". Beyond that, cuInit takes "unlisted_init_mib" and each context
 * "unlisted_context_mib", which NVML counts for the GPU, but for no process. A pool grows by multiples of "pool_step_mib".
 *
 * The index of a GPU is its position. An unknown name, a missing one or a wrong type makes the whole file invalid, so that
 * a misspelt fault cannot pass for a healthy GPU. Optional fields of a GPU and their defaults are listed in state.c.
 */
#ifndef VGPU_NVML_STATE_H
#define VGPU_NVML_STATE_H

#include "abi.h"

#include <stdbool.h>
#include <stdint.h>

enum { MAX_GPUS = 32, MAX_PROCESSES = 64, MAX_FAULTS = 64, MAX_EVENTS = 1024, TEXT_SIZE = 96 };
enum { MAX_NVLINKS = 36 };
enum { DEFAULT_MODE, EXCLUSIVE_THREAD, PROHIBITED, EXCLUSIVE_PROCESS }; /* compute modes */
enum { MAX_MIG_PROFILES = 32, MAX_MIG_DEVICES = 16 };
enum process_type { COMPUTE, GRAPHICS, COMPUTE_AND_GRAPHICS };

struct bus_address {
    unsigned domain, bus, device, function;
};

struct nvlink {
    bool is_active;
    unsigned remote_type;
    struct bus_address remote;
};

struct mig_profile {
    uint64_t profile, id, slices, size, instances;
    uint64_t memory_mib, multiprocessors, copy_engines, decoders, encoders, jpeg_engines, ofa_engines;
    uint64_t starts;                /* one bit for the first memory slice of each placement */
    uint64_t board_size;            /* the memory slices of the whole GPU */
    uint64_t slice_multiprocessors; /* of a compute instance with one slice: the fewest of any profile */
};

/* A compute instance together with the GPU instance that it is in. Without a UUID, only the GPU instance. */
struct mig_device {
    char uuid[TEXT_SIZE];
    uint64_t profile_id, start, gpu_instance;
    uint64_t compute_instance, compute_slices, multiprocessors;
    uint64_t created_us, compute_created_us; /* IDs are reused, and these tell an instance from its successor */
    struct mig_profile profile;
};

struct gpu {
    unsigned index;
    char uuid[TEXT_SIZE];
    char name[TEXT_SIZE];
    char serial[TEXT_SIZE]; /* empty: not supported */
    uint64_t minor;
    bool has_memory; /* false: unified memory, as in GB10 */
    uint64_t memory_mib, used_mib, reserved_mib;
    uint64_t context_mib, unlisted_init_mib, unlisted_context_mib, pool_step_mib;
    struct bus_address bus;
    uint64_t pci_device_id, pci_subsystem_id;
    uint64_t cc_major, cc_minor;
    uint64_t architecture, brand;
    bool has_mig, has_numa, has_ecc, has_fabric;
    uint64_t mig_mode, max_mig_devices, numa_node, fabric_clique;
    uint64_t ecc_corrected, ecc_uncorrected;
    uint64_t gpu_percent, memory_percent;
    uint64_t sample_period_ms, sample_seed;
    uint64_t temperature_c, power_mw;
    uint64_t supported_events;
    bool has_recovery_action, has_remapper, has_page_retirement;
    uint64_t recovery_action, remaps_pending, retirements_pending;
    unsigned process_count;
    nvmlProcessInfo_t processes[MAX_PROCESSES];
    nvmlProcessUtilizationSample_t loads[MAX_PROCESSES]; /* of the same processes */
    enum process_type process_types[MAX_PROCESSES];      /* likewise; see driver/graphics_shell.c */
    unsigned hidden_count;
    unsigned char hidden_percents[MAX_PROCESSES]; /* the utilization of CUDA processes in other PID namespaces */
    unsigned ancestor_count, nvlink_count;
    uint64_t ancestors[MAX_GPUS];
    struct nvlink nvlinks[MAX_NVLINKS];
    unsigned mig_device_count, empty_instance_count;
    struct mig_device mig_devices[MAX_MIG_DEVICES], empty_instances[MAX_MIG_DEVICES];
    uint64_t mig_epoch;  /* part of the UUIDs of new MIG devices */
    uint64_t compute_mode; /* as in nvml.h; see compute_mode.c */
    uint64_t time_slice; /* 0 to 3, as in nvidia-smi compute-policy */
};

struct fault {
    char function[TEXT_SIZE]; /* "*": every function */
    char gpu[TEXT_SIZE];      /* empty: whatever the GPU */
    bool hang, kill;
    uint64_t error;
};

struct event {
    uint64_t id, type, data;
    uint64_t gpu_instance, compute_instance; /* NVML_NO_INSTANCE: of the GPU as a whole */
    char gpu[TEXT_SIZE];
};

struct state {
    char driver_version[TEXT_SIZE], nvml_version[TEXT_SIZE];
    uint64_t cuda_driver_version;
    uint64_t hides_mig; /* see privileges.h */
    unsigned gpu_count, mig_profile_count, fault_count, event_count;
    struct mig_profile mig_profiles[MAX_MIG_PROFILES];
    struct gpu gpus[MAX_GPUS];
    struct fault faults[MAX_FAULTS];
    struct event events[MAX_EVENTS];
};

/* Fills `state` from JSON text; false with a sentence in `why` leaves it unusable. */
bool state_parse(const char *text, size_t length, struct state *state, char *why, size_t why_size);

/* The fault that `function` meets on the GPU `uuid`, or NULL. */
const struct fault *fault_of_gpu(const struct state *state, const char *function, const char *uuid);

/* "0000:0F:00.0" or "00000000:0f:00.0" as numbers. */
bool parse_bus_id(const char *text, struct bus_address *bus);

#endif
