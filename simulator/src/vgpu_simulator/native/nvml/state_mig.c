#include "state_mig.h"

#include <string.h>

static bool read_profile(const struct json *node, struct mig_profile *profile, struct problem *why)
{
#define AT(member) offsetof(struct mig_profile, member)
    static const struct field fields[] = {
        {"profile", UINT, true, AT(profile), 0},
        {"id", UINT, true, AT(id), 0},
        {"slices", UINT, true, AT(slices), 0},
        {"size", UINT, true, AT(size), 0},
        {"instances", UINT, true, AT(instances), 0},
        {"memory_mib", UINT, true, AT(memory_mib), 0},
        {"multiprocessors", UINT, true, AT(multiprocessors), 0},
        {"copy_engines", UINT, true, AT(copy_engines), 0},
        {"decoders", UINT, true, AT(decoders), 0},
        {"encoders", UINT, false, AT(encoders), 0}, /* 0 */
        {"jpeg_engines", UINT, true, AT(jpeg_engines), 0},
        {"ofa_engines", UINT, true, AT(ofa_engines), 0},
        {0},
    };
#undef AT
    static const char *const elsewhere[] = {"starts", NULL};
    if (!read_fields(node, fields, elsewhere, profile, why))
        return false;
    for (const struct json *item = elements(node, "starts", why); item != NULL; item = item->next) {
        uint64_t start;
        if (!json_as_uint(item, &start) || start >= MAX_MEMORY_SLICES || start + profile->size > MAX_MEMORY_SLICES)
            return complain(why, "starts", "not a memory slice");
        profile->starts |= 1ull << start;
    }
    if (profile->profile >= NVML_GPU_INSTANCE_PROFILE_COUNT)
        return complain(why, "profile", "no such GPU instance profile");
    return profile->size > 0 || complain(why, "size", "no memory slice");
}

bool read_mig_profiles(const struct json *root, struct state *state, struct problem *why)
{
    for (const struct json *item = elements(root, "mig_profiles", why); item != NULL; item = item->next) {
        if (state->mig_profile_count == MAX_MIG_PROFILES)
            return complain(why, "mig_profiles", "too many");
        if (!read_profile(item, &state->mig_profiles[state->mig_profile_count++], why))
            return false;
    }
    uint64_t fewest = UINT64_MAX, largest = 0;
    struct mig_profile *end = state->mig_profiles + state->mig_profile_count;
    for (const struct mig_profile *one = state->mig_profiles; one < end; one++) {
        fewest = one->multiprocessors < fewest ? one->multiprocessors : fewest;
        largest = one->size > largest ? one->size : largest;
    }
    for (struct mig_profile *one = state->mig_profiles; one < end; one++) {
        one->slice_multiprocessors = fewest;
        one->board_size = largest;
    }
    return why->text[0] == '\0';
}

const struct mig_profile *profile_with_id(const struct state *state, uint64_t id)
{
    for (unsigned i = 0; i < state->mig_profile_count; i++)
        if (state->mig_profiles[i].id == id)
            return &state->mig_profiles[i];
    return NULL;
}

unsigned list_gpu_instances(const struct gpu *gpu, const struct mig_device *found[MAX_GPU_INSTANCES])
{
    unsigned count = 0;
    for (unsigned i = 0; i < gpu->mig_device_count; i++)
        if (find_gpu_instance(gpu, gpu->mig_devices[i].gpu_instance) == &gpu->mig_devices[i])
            found[count++] = &gpu->mig_devices[i];
    for (unsigned i = 0; i < gpu->empty_instance_count; i++)
        found[count++] = &gpu->empty_instances[i];
    return count;
}

const struct mig_device *find_gpu_instance(const struct gpu *gpu, uint64_t id)
{
    for (unsigned i = 0; i < gpu->mig_device_count; i++)
        if (gpu->mig_devices[i].gpu_instance == id)
            return &gpu->mig_devices[i];
    for (unsigned i = 0; i < gpu->empty_instance_count; i++)
        if (gpu->empty_instances[i].gpu_instance == id)
            return &gpu->empty_instances[i];
    return NULL;
}

const struct mig_device *find_compute_instance(const struct gpu *gpu, uint64_t gpu_instance, uint64_t id)
{
    for (unsigned i = 0; i < gpu->mig_device_count; i++)
        if (gpu->mig_devices[i].gpu_instance == gpu_instance && gpu->mig_devices[i].compute_instance == id)
            return &gpu->mig_devices[i];
    return NULL;
}

/* Two devices of one GPU instance share all of its memory slices, two of different ones none. */
static bool fits(const struct mig_device *one, const struct mig_device *other)
{
    bool same_place = one->start == other->start && one->profile_id == other->profile_id;
    if (one->gpu_instance == other->gpu_instance)
        return same_place && one->uuid[0] && other->uuid[0] && one->compute_instance != other->compute_instance;
    return one->start + one->profile.size <= other->start || other->start + other->profile.size <= one->start;
}

static bool read_device(const struct json *node, const struct state *state, struct mig_device *device, struct problem *why)
{
#define AT(member) offsetof(struct mig_device, member)
    static const struct field fields[] = {
        {"uuid", TEXT, false, AT(uuid), 0},
        {"profile_id", UINT, true, AT(profile_id), 0},
        {"start", UINT, true, AT(start), 0},
        {"gpu_instance", UINT, true, AT(gpu_instance), 0},
        {"compute_instance", UINT, false, AT(compute_instance), 0}, /* 0 */
        {"compute_slices", UINT, false, AT(compute_slices), 0},     /* the profile's */
        {"multiprocessors", UINT, false, AT(multiprocessors), 0},   /* the profile's */
        {"created_us", UINT, false, AT(created_us), 0},
        {"compute_created_us", UINT, false, AT(compute_created_us), 0},
        {0},
    };
#undef AT
    if (!read_fields(node, fields, nowhere, device, why))
        return false;
    const struct mig_profile *profile = profile_with_id(state, device->profile_id);
    if (profile == NULL)
        return complain(why, device->uuid, "a profile that the board does not have");
    device->profile = *profile;
    if (device->compute_slices == 0)
        device->compute_slices = device->profile.slices;
    if (device->multiprocessors == 0)
        device->multiprocessors = device->profile.multiprocessors;
    return true;
}

static bool check_place(const struct gpu *gpu, const struct mig_device *device, struct problem *why)
{
    for (unsigned i = 0; i < gpu->mig_device_count + gpu->empty_instance_count; i++)
        if (!fits(i < gpu->mig_device_count ? &gpu->mig_devices[i] : &gpu->empty_instances[i - gpu->mig_device_count], device))
            return complain(why, device->uuid[0] ? device->uuid : "empty_instances", "its place is taken");
    return true;
}

bool read_mig_devices(const struct json *node, const struct state *state, struct gpu *gpu, struct problem *why)
{
    for (const struct json *item = elements(node, "mig_devices", why); item != NULL; item = item->next) {
        struct mig_device *device = &gpu->mig_devices[gpu->mig_device_count];
        if (gpu->mig_device_count == MAX_MIG_DEVICES || gpu->mig_device_count == gpu->max_mig_devices)
            return complain(why, "mig_devices", "too many");
        if (json_member(item, "uuid") == NULL)
            return complain(why, "uuid", "missing");
        if (!read_device(item, state, device, why) || !check_place(gpu, device, why))
            return false;
        gpu->mig_device_count++;
    }
    for (const struct json *item = elements(node, "empty_instances", why); item != NULL; item = item->next) {
        struct mig_device *instance = &gpu->empty_instances[gpu->empty_instance_count];
        if (gpu->empty_instance_count == MAX_MIG_DEVICES || json_member(item, "uuid") != NULL)
            return complain(why, "empty_instances", "too many, or one has a UUID");
        if (!read_device(item, state, instance, why) || !check_place(gpu, instance, why))
            return false;
        gpu->empty_instance_count++;
    }
    if (gpu->mig_device_count + gpu->empty_instance_count > 0 && !in_mig_mode(gpu))
        return complain(why, gpu->uuid, "MIG devices without MIG mode");
    return why->text[0] == '\0';
}
