/* The compute mode, which processes set and which outlives them: a file beside the state file, one for each GPU.
 *
 * Without that file, the mode is the state's "compute_mode". Only the state reaches containers, so the mock libcuda obeys only that.
 */
#include "gate.h"

#include "source.h"

#include <limits.h>
#include <stdio.h>

static void name_file(const struct gpu *gpu, char *file, size_t size)
{
    snprintf(file, size, "%s.compute-mode.%s", source_path(), gpu->uuid);
}

EXPORT nvmlReturn_t nvmlDeviceGetComputeMode(nvmlDevice_t device, unsigned *mode)
{
    struct gpu gpu;
    char path[PATH_MAX];
    nvmlReturn_t status = gate_device(__func__, device, mode, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    *mode = (unsigned)gpu.compute_mode;
    name_file(&gpu, path, sizeof path);
    FILE *file = fopen(path, "re");
    if (file != NULL) {
        if (fscanf(file, "%u", mode) != 1)
            *mode = DEFAULT_MODE;
        fclose(file);
    }
    return NVML_SUCCESS;
}

/* NVIDIA has withdrawn EXCLUSIVE_THREAD, so nothing of ours may ask for it. */
EXPORT nvmlReturn_t nvmlDeviceSetComputeMode(nvmlDevice_t device, unsigned mode)
{
    struct gpu gpu;
    char path[PATH_MAX];
    nvmlReturn_t status = gate_gpu(__func__, &(struct selector){.by = BY_HANDLE, .handle = device}, &gpu);
    if (status != NVML_SUCCESS)
        return status;
    if (mode > EXCLUSIVE_PROCESS || mode == EXCLUSIVE_THREAD)
        return NVML_ERROR_INVALID_ARGUMENT;
    name_file(&gpu, path, sizeof path);
    FILE *file = fopen(path, "we");
    if (file == NULL)
        return NVML_ERROR_NO_PERMISSION;
    fprintf(file, "%u\n", mode);
    return fclose(file) == 0 ? NVML_SUCCESS : NVML_ERROR_NO_PERMISSION;
}
