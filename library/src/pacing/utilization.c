#include "pacing/utilization.h"

#include "driver/driver.h"
#include "share/ledger.h"
#include "share/pids.h"

#include <stdlib.h>
#include <time.h>

enum { MAX_SAMPLES = 256 };

/* The driver keeps 72 samples, which are at least 12 s. nvml.h gives 1/6 s to 1 s for each. */
#define LONGEST_SPAN_NS (10 * SECOND_NS)
#define USUAL_PERIOD_NS (200 * MILLISECOND_NS)

/* This keeps the last reading's latest sample out of the next, although the two clocks are not read at once. */
enum { MARGIN_US = 10000 };

/* This is too large for the stack of a thread that the program has made small. */
struct samples {
    unsigned count;
    nvmlProcessUtilizationSample_t entries[MAX_SAMPLES];
    nvmlProcessUtilizationInfo_v1_t newer_entries[MAX_SAMPLES];
    nvmlSample_t totals[MAX_SAMPLES];
};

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

static bool query_processes(nvmlDevice_t gpu, unsigned long long since_us, struct samples *samples)
{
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

/* Adds the whole GPU's mean, and ends the span with its latest sample. */
static void add_totals(nvmlDevice_t gpu, unsigned long long since_us, nvmlSample_t *totals, struct utilization *utilization)
{
    nvmlValueType_t type = NVML_VALUE_TYPE_UNSIGNED_INT;
    unsigned count = MAX_SAMPLES;
    nvmlReturn_t result =
        nvml()->nvmlDeviceGetSamples(gpu, NVML_GPU_UTILIZATION_SAMPLES, since_us + MARGIN_US, &type, &count, totals);
    struct interval *span = &utilization->span;
    utilization->samples = (unsigned)((span->to_ns - span->from_ns) / USUAL_PERIOD_NS) + 1;
    if (result == NVML_ERROR_NOT_FOUND)
        count = 0;
    else if (result != NVML_SUCCESS || count > MAX_SAMPLES)
        return;
    unsigned long long latest_us = since_us;
    for (unsigned i = 0; i < count; i++) {
        utilization->busy += number_clamp(totals[i].sampleValue.uiVal, 0, 100) / 100 / count;
        latest_us = totals[i].timeStamp > latest_us ? totals[i].timeStamp : latest_us;
    }
    utilization->samples = count;
    span->to_ns =
        span->from_ns + (int64_t)number_clamp((double)(latest_us - since_us) * 1000, 0, (double)(span->to_ns - span->from_ns));
}

/* A recorded process that is not in the ledger is never charged, and takes time slices as a neighbor does. So registry's list
 * is used only by a process that has not found its own PID. */
static struct recorded_pids read_recorded_if_needed(void)
{
    const struct ledger_row *row = ledger_own_row();
    return row != nullptr && row->pid != 0 ? (struct recorded_pids){nullptr} : pids_read_recorded();
}

static void add_processes(const struct samples *samples, struct utilization *utilization)
{
    double shown = 0;
    ledger_clear_dead_rows();
    struct recorded_pids recorded = read_recorded_if_needed();
    for (unsigned i = 0; i < samples->count; i++) {
        const nvmlProcessUtilizationSample_t *sample = &samples->entries[i];
        /* The driver occasionally reports more than 100. */
        if (sample->smUtil == 0 || sample->smUtil > 100)
            continue;
        shown += sample->smUtil / 100.0;
        if (pids_is_in_ledger(sample->pid) || pids_is_recorded(recorded, sample->pid))
            utilization->own += sample->smUtil / 100.0;
        else
            utilization->neighbors++;
    }
    pids_free_recorded(recorded);
    /* Newer open kernel modules give the samples of other PID namespaces to no process. Source: their kern_perf_ctrl.c. */
    if (utilization->busy - shown >= LEAST_HIDDEN)
        utilization->neighbors += HIDDEN_NEIGHBORS;
    utilization->busy = number_clamp(utilization->busy, shown, 1);
}

struct utilization utilization_read(const char *uuid, int64_t since_ns, int64_t now_ns)
{
    /* NVML stamps its samples with the time of day. */
    struct timespec day;
    clock_gettime(CLOCK_REALTIME, &day);
    int64_t offset_ns = day.tv_sec * SECOND_NS + day.tv_nsec - clock_now_ns();
    bool is_kept = since_ns >= now_ns - LONGEST_SPAN_NS && since_ns <= now_ns;
    struct utilization utilization = {.span = {is_kept ? since_ns : now_ns - SECOND_NS, now_ns}};
    unsigned long long since_us = (unsigned long long)(utilization.span.from_ns + offset_ns) / 1000;

    nvmlDevice_t gpu = nullptr;
    struct samples *samples = calloc(1, sizeof *samples);
    /* Only a reading of the memory tries again to load NVML, because that is too slow for a launch. */
    if (samples != nullptr && driver_has_nvml() && driver_find_gpu(uuid, &gpu) == NVML_SUCCESS) {
        add_totals(gpu, since_us, samples->totals, &utilization);
        utilization.is_known = query_processes(gpu, since_us + MARGIN_US, samples);
    }
    if (utilization.is_known)
        add_processes(samples, &utilization);
    free(samples);
    return utilization;
}
