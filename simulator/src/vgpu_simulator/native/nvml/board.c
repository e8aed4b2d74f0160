/* What monitoring tools such as nvitop read beyond memory and utilization. The board has no fan and no display, and runs at P0.
 * Readings that are not simulated return NOT_SUPPORTED, which the tools show as N/A. */
#include "gate.h"

enum { DISABLED = 0, PSTATE_0 = 0 };

static nvmlReturn_t put_constant(const char *function, nvmlDevice_t device, unsigned *result, unsigned value)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(function, device, result, &gpu);
    if (status == NVML_SUCCESS)
        *result = value;
    return status;
}

static nvmlReturn_t unsupported(const char *function, nvmlDevice_t device, const void *result)
{
    struct gpu gpu;
    nvmlReturn_t status = gate_device(function, device, result, &gpu);
    return status == NVML_SUCCESS ? NVML_ERROR_NOT_SUPPORTED : status;
}

EXPORT nvmlReturn_t nvmlDeviceGetPerformanceState(nvmlDevice_t device, unsigned *state)
{
    return put_constant(__func__, device, state, PSTATE_0);
}

EXPORT nvmlReturn_t nvmlDeviceGetDisplayActive(nvmlDevice_t device, unsigned *is_active)
{
    return put_constant(__func__, device, is_active, DISABLED);
}

EXPORT nvmlReturn_t nvmlDeviceGetDisplayMode(nvmlDevice_t device, unsigned *is_connected)
{
    return put_constant(__func__, device, is_connected, DISABLED);
}

EXPORT nvmlReturn_t nvmlDeviceGetFanSpeed(nvmlDevice_t device, unsigned *percent)
{
    return unsupported(__func__, device, percent);
}

EXPORT nvmlReturn_t nvmlDeviceGetPowerManagementLimit(nvmlDevice_t device, unsigned *milliwatts)
{
    return unsupported(__func__, device, milliwatts);
}

EXPORT nvmlReturn_t nvmlDeviceGetClockInfo(nvmlDevice_t device, unsigned clock, unsigned *mhz)
{
    (void)clock;
    return unsupported(__func__, device, mhz);
}

EXPORT nvmlReturn_t nvmlDeviceGetMaxClockInfo(nvmlDevice_t device, unsigned clock, unsigned *mhz)
{
    (void)clock;
    return unsupported(__func__, device, mhz);
}

EXPORT nvmlReturn_t nvmlDeviceGetPcieThroughput(nvmlDevice_t device, unsigned counter, unsigned *kb_per_s)
{
    (void)counter;
    return unsupported(__func__, device, kb_per_s);
}

/* Only Windows has driver models. */
EXPORT nvmlReturn_t nvmlDeviceGetDriverModel_v2(nvmlDevice_t device, unsigned *current, unsigned *pending)
{
    return unsupported(__func__, device, current != NULL ? current : pending);
}

EXPORT nvmlReturn_t nvmlDeviceGetDriverModel(nvmlDevice_t device, unsigned *current, unsigned *pending)
{
    return unsupported(__func__, device, current != NULL ? current : pending);
}
