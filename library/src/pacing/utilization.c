#include "pacing/utilization.h"

#include "driver/driver.h"
#include "share/ledger.h"
#include "share/pids.h"
#include "system/clock.h"

#include <stdlib.h>
#include <time.h>

enum { MAX_SAMPLES = 256 };

/* Less may come from rounding, because NVML rounds each process's mean down. */
enum { LEAST_HIDDEN_PERCENT = 10 };

/* Their number is unknown. Too few would take work from the program, and too many only leave the scale to NVML. */
enum { HIDDEN_NEIGHBORS = 3 };

/* This is too large for the stack of a thread that the program has made small. */
struct samples {
    unsigned count;
    nvmlProcessUtilizationSample_t entries[MAX_SAMPLES];
    nvmlProcessUtilizationInfo_v1_t newer_entries[MAX_SAMPLES];
    nvmlSample_t totals[MAX_SAMPLES];
    int total_percent; /* their mean; 0 if it is unknown */
};

/* NVML stamps its samples with the time of day. */
static unsigned long long time_of_day_us(int64_t ago_ns)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    int64_t time_ns = now.tv_sec * SECOND_NS + now.tv_nsec - ago_ns;
    return (unsigned long long)time_ns / 1000;
}

/* Blackwell supports only this query, and drivers before 550 only the other. */
static nvmlReturn_t query_newer(nvmlDevice_t gpu, unsigned long long since_us, struct samples *samples)
{
    nvmlProcessesUtilizationInfo_t info = {
        .version = nvmlProcessesUtilizationInfo_v1,
        .processSamplesCount = MAX_SAMPLES,
        .lastSeenTimeStamp = since_us,
        .procUtilArray = samples->newer_entries,
    };
    nvmlReturn_t result = nvml()->nvmlDeviceGetProcessesUtilizationInfo(gpu, &info);
    samples->count = info.processSamplesCount;
    for (unsigned i = 0; i < MAX_SAMPLES; i++) {
        samples->entries[i].pid = samples->newer_entries[i].pid;
        samples->entries[i].smUtil = samples->newer_entries[i].smUtil;
    }
    return result;
}

/* Returns the mean of the whole GPU, from the same samples as the processes' means. */
static int query_total_percent(nvmlDevice_t gpu, unsigned long long since_us, nvmlSample_t totals[MAX_SAMPLES])
{
    nvmlValueType_t type = NVML_VALUE_TYPE_UNSIGNED_INT;
    unsigned count = MAX_SAMPLES;
    nvmlReturn_t result = nvml()->nvmlDeviceGetSamples(gpu, NVML_GPU_UTILIZATION_SAMPLES, since_us, &type, &count, totals);
    if (result != NVML_SUCCESS || count == 0 || count > MAX_SAMPLES)
        return 0;
    unsigned sum = 0;
    for (unsigned i = 0; i < count; i++)
        sum += totals[i].sampleValue.uiVal <= 100 ? totals[i].sampleValue.uiVal : 0;
    return (int)(sum / count);
}

static bool query(const char *uuid, unsigned long long since_us, struct samples *samples)
{
    nvmlDevice_t gpu = nullptr;
    /* The pacer's lock is held, so only a reading of the memory may try again to load NVML. */
    if (!driver_has_nvml() || driver_find_gpu(uuid, &gpu) != NVML_SUCCESS)
        return false;
    samples->total_percent = query_total_percent(gpu, since_us, samples->totals);
    samples->count = MAX_SAMPLES;
    nvmlReturn_t result = nvml()->nvmlDeviceGetProcessUtilization(gpu, samples->entries, &samples->count, since_us);
    if (result == NVML_ERROR_NOT_SUPPORTED || result == NVML_ERROR_FUNCTION_NOT_FOUND)
        result = query_newer(gpu, since_us, samples);
    if (result == NVML_ERROR_NOT_FOUND) {
        samples->count = 0; /* no process that NVML shows has computed */
        return true;
    }
    return result == NVML_SUCCESS && samples->count <= MAX_SAMPLES;
}

/* A recorded process that is not in the ledger is never charged, and takes time slices as a neighbor does. So registry's list
 * is used only by a process that has not found its own PID. */
static struct recorded_pids read_recorded_if_needed(void)
{
    const struct ledger_row *row = ledger_own_row();
    return row != nullptr && row->pid != 0 ? (struct recorded_pids){nullptr} : pids_read_recorded();
}

/* Newer open kernel modules give the samples of other PID namespaces to no process. Source: their kern_perf_ctrl.c. */
static void add_hidden(const struct samples *samples, struct utilization *utilization)
{
    int64_t hidden_percent = samples->total_percent;
    for (unsigned i = 0; i < samples->count; i++)
        hidden_percent -= samples->entries[i].smUtil;
    if (hidden_percent < LEAST_HIDDEN_PERCENT)
        return;
    utilization->neighbors_percent += (int)hidden_percent;
    utilization->neighbors += HIDDEN_NEIGHBORS;
}

static struct utilization add_up(const struct samples *samples)
{
    struct utilization utilization = {.is_known = true};
    ledger_clear_dead_rows();
    struct recorded_pids recorded = read_recorded_if_needed();
    for (unsigned i = 0; i < samples->count; i++) {
        const nvmlProcessUtilizationSample_t *sample = &samples->entries[i];
        /* The driver occasionally reports more than 100. */
        if (sample->smUtil == 0 || sample->smUtil > 100)
            continue;
        if (pids_is_in_ledger(sample->pid) || pids_is_recorded(recorded, sample->pid)) {
            utilization.own_percent += (int)sample->smUtil;
        } else {
            utilization.neighbors_percent += (int)sample->smUtil;
            utilization.neighbors++;
        }
    }
    pids_free_recorded(recorded);
    add_hidden(samples, &utilization);
    int sum_percent = utilization.own_percent + utilization.neighbors_percent;
    utilization.busy_percent = sum_percent > samples->total_percent ? sum_percent : samples->total_percent;
    return utilization;
}

struct utilization utilization_read(const char *uuid, int64_t span_ns)
{
    struct utilization utilization = {.is_known = false};
    struct samples *samples = calloc(1, sizeof *samples);
    if (samples != nullptr && query(uuid, time_of_day_us(span_ns), samples))
        utilization = add_up(samples);
    free(samples);
    return utilization;
}
