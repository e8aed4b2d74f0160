/* The driver gives all of a sample's utilization to one process per engine: the one that is active at the instant of sampling.
 *
 * The mock draws that process in proportion to its utilization. The draw depends only on the GPU's seed and minor and on the
 * sample's time, so it needs no state. Without a shared timeline the mock knows only the past of its own process. For others, it
 * draws earlier samples from the current utilization.
 *
 * Sources: open-gpu-kernel-modules, NV2080_CTRL_PERF_GPUMON_ENGINE_UTIL_SAMPLE in ctrl2080perf.h; vgpu-manager 054ac650,
 * docs/sm_delta_validation.md, sections 12.8 and 12.9.
 */
#include "samples.h"

#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum engine { SM, MEMORY, ENCODER, DECODER, ENGINES };

struct process {
    unsigned pid;
    uint64_t percents[ENGINES];
    uint64_t sampled[ENGINES]; /* the sum of its samples */
    uint64_t latest_us;        /* 0: it has none */
};

static uint64_t now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* Unlike the process lists, the samples include other containers. The mock does not know their PIDs.
 * Source: vgpu-manager library/src/cuda_hook.c, which counts the samples with the open kernel modules for that reason. */
static unsigned list_processes(const struct gpu *gpu, struct process processes[MAX_PROCESSES])
{
    unsigned count = 0;
    for (const nvmlProcessUtilizationSample_t *load = gpu->loads; count < gpu->process_count; load++)
        processes[count++] = (struct process){
            .pid = load->pid, .percents = {load->sm_percent, load->memory_percent, load->encoder_percent, load->decoder_percent}};
    for (unsigned i = 0; i < gpu->hidden_count && count < MAX_PROCESSES; i++)
        processes[count++] = (struct process){.percents = {gpu->hidden_percents[i]}};
    return count;
}

/* The output function of SplitMix64. */
static uint64_t mix(uint64_t value)
{
    value += 0x9E3779B97F4A7C15;
    value = (value ^ value >> 30) * 0xBF58476D1CE4E5B9;
    value = (value ^ value >> 27) * 0x94D049BB133111EB;
    return value ^ value >> 31;
}

static void credit(struct process *process, enum engine engine, uint64_t percent, uint64_t time_us)
{
    process->sampled[engine] += percent;
    process->latest_us = time_us;
}

static uint64_t sum_of(const struct process *processes, unsigned count, enum engine engine)
{
    uint64_t total = 0;
    for (unsigned i = 0; i < count; i++)
        total += processes[i].percents[engine];
    return total;
}

static void append(struct series *series, const struct process *processes, unsigned count, uint64_t time_us)
{
    uint64_t total = sum_of(processes, count, SM);
    series->samples[series->count++] = (nvmlSample_t){.timestamp_us = time_us, .percent = total < 100 ? (unsigned)total : 100};
}

static void take_sample(struct process *processes, unsigned count, enum engine engine, uint64_t random, uint64_t time_us)
{
    uint64_t total = sum_of(processes, count, engine);
    if (total == 0)
        return;
    struct process *drawn = processes;
    for (uint64_t rest = random % total; rest >= drawn->percents[engine]; drawn++)
        rest -= drawn->percents[engine];
    /* A state file can give a process an invalid value, as the driver occasionally reports. */
    credit(drawn, engine, drawn->percents[engine] > 100 ? drawn->percents[engine] : total > 100 ? 100 : total, time_us);
}

/* Returns the number of samples. */
static uint64_t take_samples(const struct gpu *gpu, struct process *processes, unsigned count, uint64_t last_seen_us,
                             struct series *series)
{
    uint64_t period_us = gpu->sample_period_ms * 1000, last = now_us() / period_us, seen = last_seen_us / period_us;
    if (seen >= last)
        return 0;
    uint64_t taken = last - seen < KEPT_SAMPLES ? last - seen : KEPT_SAMPLES, seed = mix(mix(gpu->sample_seed) + gpu->minor);
    for (uint64_t number = last - taken + 1; number <= last; number++) {
        append(series, processes, count, number * period_us);
        for (enum engine engine = SM; engine < ENGINES; engine++)
            take_sample(processes, count, engine, mix(seed + number), number * period_us);
    }
    return taken;
}

typedef int own_percent_function(uint64_t minor, uint64_t number);

/* Returns NULL unless this process has run kernels on the GPU. The mock libcuda is never unloaded. */
static own_percent_function *find_own_past(const struct gpu *gpu)
{
    void *driver = dlopen("libcuda.so.1", RTLD_LAZY | RTLD_NOLOAD);
    own_percent_function *own_percent = driver == NULL ? NULL : dlsym(driver, "vgpu_mock_own_percent");
    if (driver != NULL)
        dlclose(driver);
    dlerror();
    return own_percent != NULL && own_percent(gpu->minor, 0) >= 0 ? own_percent : NULL;
}

/* Sets the processes' utilization in one sample. Those of a shared timeline replace the listed ones. */
static unsigned recall(const struct gpu *gpu, own_percent_function *own_percent, uint64_t number, struct process *processes, unsigned count)
{
    struct timeline_sample samples[MAX_CLIENTS];
    if (own_percent == NULL)
        count = timeline_read_sample(gpu->minor, number, samples);
    for (unsigned i = 0; i < count; i++) {
        if (own_percent == NULL) {
            processes[i].pid = samples[i].pid;
            processes[i].percents[SM] = samples[i].percent;
        } else if (processes[i].pid == (unsigned)getpid()) { /* It keeps the 1 % that cuda/utilization.c gives any recent work. */
            processes[i].percents[SM] = (uint64_t)own_percent(gpu->minor, number) ?: gpu->loads[i].sm_percent == 1;
        }
    }
    return count;
}

/* The same from a timeline, whose clock is CLOCK_MONOTONIC. `own_percent` is NULL for a shared one. */
static uint64_t take_past_samples(const struct gpu *gpu, own_percent_function *own_percent, struct process *processes, unsigned *count,
                                  uint64_t last_seen_us, struct series *series)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    uint64_t monotonic_us = (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000, offset_us = now_us() - monotonic_us;
    uint64_t period_us = timeline_sample_period_ns() / 1000, last = monotonic_us / period_us;
    uint64_t seed = mix(mix(gpu->sample_seed) + gpu->minor), taken = 0;
    if (own_percent == NULL)
        memset(processes, 0, sizeof *processes * MAX_CLIENTS);
    for (uint64_t number = last < KEPT_SAMPLES ? 0 : last - KEPT_SAMPLES + 1; number <= last; number++) {
        uint64_t time_us = offset_us + number * period_us;
        if (time_us <= last_seen_us)
            continue;
        *count = recall(gpu, own_percent, number, processes, *count);
        append(series, processes, *count, time_us);
        for (enum engine engine = SM; engine < ENGINES; engine++)
            take_sample(processes, *count, engine, mix(seed + number), time_us);
        taken++;
    }
    return taken;
}

/* One sample of a moment ago, in which each process has its exact utilization. No GPU does that. */
static uint64_t take_exact_sample(struct process *processes, unsigned count, uint64_t last_seen_us, struct series *series)
{
    uint64_t time_us = now_us() - 1000;
    if (last_seen_us < time_us)
        append(series, processes, count, time_us);
    for (unsigned i = 0; i < count && last_seen_us < time_us; i++)
        for (enum engine engine = SM; engine < ENGINES; engine++)
            if (processes[i].percents[engine] > 0)
                credit(&processes[i], engine, processes[i].percents[engine], time_us);
    return 1;
}

/* With either quirk, each process is taken to have a PID namespace of its own, and sees no other.
 *
 * samples-hide-neighbors gives their samples to no process. Source: open-gpu-kernel-modules, kern_perf_ctrl.c.
 * samples-include-neighbors gives them to the caller. Source: an H200 with driver 580.178.04, which reported 96 % for a process with a
 * duty of 30 % beside a busy neighbor. */
static void hide_neighbors(struct process *processes, unsigned count)
{
    const char *quirk = getenv("VGPU_MOCK_QUIRK") ?: "";
    bool includes = strcmp(quirk, "samples-include-neighbors") == 0;
    if (!includes && strcmp(quirk, "samples-hide-neighbors") != 0)
        return;
    struct process *own = NULL;
    for (struct process *process = processes; process < processes + count; process++)
        own = process->pid == (unsigned)getpid() ? process : own;
    for (struct process *process = processes; process < processes + count; process++) {
        if (process == own)
            continue;
        if (includes && own != NULL)
            credit(own, SM, process->sampled[SM], process->latest_us > own->latest_us ? process->latest_us : own->latest_us);
        process->latest_us = 0;
    }
}

unsigned samples_collect(struct gpu *gpu, unsigned long long last_seen_us, struct series *series)
{
    struct process processes[MAX_PROCESSES];
    unsigned count = list_processes(gpu, processes), found = 0;
    own_percent_function *own_percent = timeline_is_shared() ? NULL : find_own_past(gpu);
    bool has_past = timeline_is_shared() || own_percent != NULL;
    uint64_t taken = has_past                     ? take_past_samples(gpu, own_percent, processes, &count, last_seen_us, series)
                     : gpu->sample_period_ms == 0 ? take_exact_sample(processes, count, last_seen_us, series)
                                                  : take_samples(gpu, processes, count, last_seen_us, series);
    hide_neighbors(processes, count);
    for (const struct process *process = processes; process < processes + count; process++)
        if (process->latest_us != 0)
            gpu->loads[found++] = (nvmlProcessUtilizationSample_t){
                .pid = process->pid,
                .timestamp_us = process->latest_us,
                .sm_percent = (unsigned)(process->sampled[SM] / taken),
                .memory_percent = (unsigned)(process->sampled[MEMORY] / taken),
                .encoder_percent = (unsigned)(process->sampled[ENCODER] / taken),
                .decoder_percent = (unsigned)(process->sampled[DECODER] / taken),
            };
    return found;
}
