/* JSON to state. */
#include "state.h"

#include "fields.h"
#include "state_mig.h"

#include <stdio.h>
#include <string.h>

struct raw_process {
    uint64_t pid, used_mib, sm_percent, memory_percent, encoder_percent, decoder_percent, gpu_instance, compute_instance;
};

static bool read_process(const struct json *node, struct gpu *gpu, struct problem *why)
{
#define AT(member) offsetof(struct raw_process, member)
    static const struct field fields[] = {
        {"pid", UINT, true, AT(pid), 0},
        {"used_mib", UINT, true, AT(used_mib), 0},
        {"sm_percent", UINT, false, AT(sm_percent), 0},           /* 0 */
        {"memory_percent", UINT, false, AT(memory_percent), 0},   /* 0 */
        {"encoder_percent", UINT, false, AT(encoder_percent), 0}, /* 0 */
        {"decoder_percent", UINT, false, AT(decoder_percent), 0}, /* 0 */
        {"gpu_instance", UINT, false, AT(gpu_instance), 0},       /* on the GPU as a whole */
        {"compute_instance", UINT, false, AT(compute_instance), 0},
        {0},
    };
#undef AT
    struct raw_process raw = {.gpu_instance = NVML_NO_INSTANCE, .compute_instance = NVML_NO_INSTANCE};
    if (gpu->process_count == MAX_PROCESSES)
        return complain(why, "processes", "too many");
    if (!read_fields(node, fields, nowhere, &raw, why))
        return false;
    gpu->processes[gpu->process_count] = (nvmlProcessInfo_t){
        (unsigned)raw.pid, raw.used_mib << 20, (unsigned)raw.gpu_instance, (unsigned)raw.compute_instance};
    gpu->loads[gpu->process_count++] = (nvmlProcessUtilizationSample_t){
        .pid = (unsigned)raw.pid,
        .sm_percent = (unsigned)raw.sm_percent,
        .memory_percent = (unsigned)raw.memory_percent,
        .encoder_percent = (unsigned)raw.encoder_percent,
        .decoder_percent = (unsigned)raw.decoder_percent,
    };
    return true;
}

static bool parse_far_end(const char *text, struct nvlink *link)
{
    link->remote = (struct bus_address){.domain = 0xFFFFFFFF, .bus = 0xFF, .device = 0xFF};
    link->remote_type = strcmp(text, "switch") == 0 ? NVML_NVLINK_DEVICE_TYPE_SWITCH
                        : strcmp(text, "cpu") == 0  ? NVML_NVLINK_DEVICE_TYPE_IBMNPU
                                                    : NVML_NVLINK_DEVICE_TYPE_GPU;
    return link->remote_type != NVML_NVLINK_DEVICE_TYPE_GPU || parse_bus_id(text, &link->remote);
}

static bool read_topology(const struct json *node, struct gpu *gpu, struct problem *why)
{
    for (const struct json *item = elements(node, "ancestors", why); item != NULL; item = item->next)
        if (gpu->ancestor_count == MAX_GPUS || !json_as_uint(item, &gpu->ancestors[gpu->ancestor_count++]))
            return complain(why, "ancestors", "too many, or no number");
    for (const struct json *item = elements(node, "nvlinks", why); item != NULL; item = item->next) {
        if (gpu->nvlink_count == MAX_NVLINKS)
            return complain(why, "nvlinks", "too many");
        struct nvlink *link = &gpu->nvlinks[gpu->nvlink_count++];
        link->is_active = item->kind != JSON_NULL;
        if (link->is_active && !(item->kind == JSON_STRING && parse_far_end(item->string, link)))
            return complain(why, "nvlinks", "no PCI address");
    }
    return why->text[0] == '\0';
}

static bool read_gpu(const struct json *node, const struct state *state, struct gpu *gpu, struct problem *why)
{
#define AT(member) offsetof(struct gpu, member)
    static const struct field fields[] = {
        {"uuid", TEXT, true, AT(uuid), 0},
        {"name", TEXT, true, AT(name), 0},
        {"minor", UINT, true, AT(minor), 0},
        {"memory_mib", NULLABLE, true, AT(memory_mib), AT(has_memory)},
        {"pci_bus_id", BUS_ID, true, AT(bus), 0},
        {"compute_capability", PAIR, true, AT(cc_major), 0},
        {"architecture", UINT, true, AT(architecture), 0},
        {"used_mib", UINT, false, AT(used_mib), 0},         /* 0 */
        {"reserved_mib", UINT, false, AT(reserved_mib), 0}, /* 0 */
        {"context_mib", UINT, false, AT(context_mib), 0},   /* 300 */
        {"unlisted_init_mib", UINT, false, AT(unlisted_init_mib), 0},       /* 0 */
        {"unlisted_context_mib", UINT, false, AT(unlisted_context_mib), 0}, /* 0 */
        {"pool_step_mib", UINT, false, AT(pool_step_mib), 0},               /* 2 */
        {"brand", UINT, false, AT(brand), 0},               /* 14, NVML_BRAND_NVIDIA */
        {"serial", TEXT, false, AT(serial), 0},             /* not supported */
        {"pci_device_id", UINT, false, AT(pci_device_id), 0},
        {"pci_subsystem_id", UINT, false, AT(pci_subsystem_id), 0},
        {"mig_mode", NULLABLE, false, AT(mig_mode), AT(has_mig)},             /* null, not supported */
        {"max_mig_devices", UINT, false, AT(max_mig_devices), 0},             /* 7 */
        {"mig_epoch", UINT, false, AT(mig_epoch), 0},                         /* 0 */
        {"compute_mode", UINT, false, AT(compute_mode), 0},                   /* 0 */
        {"time_slice", UINT, false, AT(time_slice), 0},                       /* 0 */
        {"numa_node", NULLABLE, false, AT(numa_node), AT(has_numa)},          /* null, not supported */
        {"fabric_clique", NULLABLE, false, AT(fabric_clique), AT(has_fabric)}, /* null, in no fabric of several nodes */
        {"ecc_corrected", NULLABLE, false, AT(ecc_corrected), AT(has_ecc)},   /* null, not supported */
        {"ecc_uncorrected", NULLABLE, false, AT(ecc_uncorrected), AT(has_ecc)},
        {"recovery_action", NULLABLE, false, AT(recovery_action), AT(has_recovery_action)},          /* null, not supported */
        {"remaps_pending", NULLABLE, false, AT(remaps_pending), AT(has_remapper)},                   /* null, not supported */
        {"retirements_pending", NULLABLE, false, AT(retirements_pending), AT(has_page_retirement)},  /* null, not supported */
        {"gpu_percent", UINT, false, AT(gpu_percent), 0},
        {"memory_percent", UINT, false, AT(memory_percent), 0},
        {"sample_period_ms", UINT, false, AT(sample_period_ms), 0}, /* 200, as on an RTX 3090 and an H200 */
        {"sample_seed", UINT, false, AT(sample_seed), 0},           /* 0 */
        {"temperature_c", UINT, false, AT(temperature_c), 0},
        {"power_mw", UINT, false, AT(power_mw), 0},
        {"supported_events", UINT, false, AT(supported_events), 0}, /* ECC, P-state, XID, clock and MIG changes */
        {0},
    };
#undef AT
    static const char *const elsewhere[] = {"processes", "mig_devices", "empty_instances", "ancestors", "nvlinks", NULL};
    gpu->brand = 14;
    gpu->context_mib = 300;
    gpu->pool_step_mib = 2;
    gpu->sample_period_ms = 200;
    gpu->max_mig_devices = 7;
    gpu->supported_events = 0x1 | 0x2 | 0x4 | 0x8 | 0x10 | 0x100;
    if (!read_fields(node, fields, elsewhere, gpu, why))
        return false;
    if (gpu->used_mib + gpu->reserved_mib > gpu->memory_mib)
        return complain(why, gpu->uuid, "more memory used than there is");
    if (gpu->pool_step_mib == 0)
        return complain(why, "pool_step_mib", "must be positive");
    if (gpu->sample_period_ms > 60000)
        return complain(why, "sample_period_ms", "more than a minute");
    for (const struct json *item = elements(node, "processes", why); item != NULL; item = item->next)
        if (!read_process(item, gpu, why))
            return false;
    return read_topology(node, gpu, why) && read_mig_devices(node, state, gpu, why);
}

static bool read_fault(const struct json *node, struct fault *fault, struct problem *why)
{
    static const struct field fields[] = {
        {"function", TEXT, true, offsetof(struct fault, function), 0},
        {"gpu", TEXT, false, offsetof(struct fault, gpu), 0},
        {"error", UINT, false, offsetof(struct fault, error), 0},
        {0},
    };
    static const char *const elsewhere[] = {"hang", "kill", NULL};
    if (!read_fields(node, fields, elsewhere, fault, why))
        return false;
    const struct json *hang = json_member(node, "hang"), *kill = json_member(node, "kill");
    fault->hang = hang != NULL && hang->kind == JSON_BOOL && hang->boolean;
    fault->kill = kill != NULL && kill->kind == JSON_BOOL && kill->boolean;
    if (fault->hang + fault->kill + (fault->error != 0) != 1)
        return complain(why, fault->function, "a fault has an error, hangs or kills");
    return true;
}

/* After the faults, which take precedence. */
static bool read_unsupported(const struct json *root, struct state *state, struct problem *why)
{
    for (const struct json *item = elements(root, "unsupported", why); item != NULL; item = item->next) {
        if (state->fault_count == MAX_FAULTS || item->kind != JSON_STRING || strlen(item->string) >= TEXT_SIZE)
            return complain(why, "unsupported", "too many, or no function name");
        struct fault *fault = &state->faults[state->fault_count++];
        strcpy(fault->function, item->string);
        fault->error = NVML_ERROR_NOT_SUPPORTED;
    }
    return why->text[0] == '\0';
}

static bool read_event(const struct json *node, struct event *event, struct problem *why)
{
    static const struct field fields[] = {
        {"id", UINT, true, offsetof(struct event, id), 0},
        {"gpu", TEXT, true, offsetof(struct event, gpu), 0},
        {"type", UINT, true, offsetof(struct event, type), 0},
        {"data", UINT, true, offsetof(struct event, data), 0},
        {"gpu_instance", UINT, false, offsetof(struct event, gpu_instance), 0},
        {"compute_instance", UINT, false, offsetof(struct event, compute_instance), 0},
        {0},
    };
    event->gpu_instance = event->compute_instance = NVML_NO_INSTANCE;
    if (!read_fields(node, fields, nowhere, event, why))
        return false;
    return event->id > 0 || complain(why, "events", "ids start at 1");
}

static bool read_lists(const struct json *root, struct state *state, struct problem *why)
{
    if (!read_mig_profiles(root, state, why))
        return false;
    for (const struct json *item = elements(root, "gpus", why); item != NULL; item = item->next) {
        if (state->gpu_count == MAX_GPUS)
            return complain(why, "gpus", "too many");
        state->gpus[state->gpu_count].index = state->gpu_count;
        if (!read_gpu(item, state, &state->gpus[state->gpu_count++], why))
            return false;
    }
    for (const struct json *item = elements(root, "faults", why); item != NULL; item = item->next) {
        if (state->fault_count == MAX_FAULTS)
            return complain(why, "faults", "too many");
        if (!read_fault(item, &state->faults[state->fault_count++], why))
            return false;
    }
    for (const struct json *item = elements(root, "events", why); item != NULL; item = item->next) {
        if (state->event_count == MAX_EVENTS)
            return complain(why, "events", "too many");
        if (!read_event(item, &state->events[state->event_count++], why))
            return false;
    }
    return read_unsupported(root, state, why);
}

bool state_parse(const char *text, size_t length, struct state *state, char *why, size_t why_size)
{
    static const struct field fields[] = {
        {"driver_version", TEXT, true, offsetof(struct state, driver_version), 0},
        {"nvml_version", TEXT, true, offsetof(struct state, nvml_version), 0},
        {"cuda_driver_version", UINT, true, offsetof(struct state, cuda_driver_version), 0},
        {"hides_mig", UINT, false, offsetof(struct state, hides_mig), 0},
        {0},
    };
    static const char *const elsewhere[] = {"gpus", "mig_profiles", "unsupported", "faults", "events", NULL};
    struct problem problem = {why, why_size};
    memset(state, 0, sizeof *state);
    why[0] = '\0';
    struct json *root = json_parse(text, length, why, why_size);
    bool good = root != NULL && read_fields(root, fields, elsewhere, state, &problem) && read_lists(root, state, &problem);
    json_free(root);
    return good;
}

bool parse_bus_id(const char *text, struct bus_address *bus)
{
    char rest;
    return sscanf(text, "%8x:%2x:%2x.%1x%c", &bus->domain, &bus->bus, &bus->device, &bus->function, &rest) == 4;
}

/* A fault that names a GPU meets only the calls about it and its MIG devices, one that names a MIG device those about that one; one
 * that names none meets them all. */
const struct fault *fault_of_gpu(const struct state *state, const char *function, const char *uuid)
{
    for (unsigned i = 0; i < state->fault_count; i++) {
        const struct fault *fault = &state->faults[i];
        bool here = strcmp(fault->function, "*") == 0 || strcmp(fault->function, function) == 0;
        if (here && (fault->gpu[0] == '\0' || (uuid != NULL && strcmp(fault->gpu, uuid) == 0)))
            return fault;
    }
    return NULL;
}
