/* The columns are those of nvidia-smi 550. A simulated GPU runs no kernels: its utilization is 0, what is measured is N/A. */
#include "table.h"

#include <stdio.h>
#include <time.h>

#define WIDE "-----------------------------------------------------------------------------------------"
#define GPU_LINE "+-----------------------------------------+------------------------+----------------------+\n"
#define MIG_LINE "+------------------+----------------------------------+-----------+-----------------------+\n"

typedef unsigned long long number;

static void put_head(const struct state *node)
{
    char now[32], cuda[32];
    time_t seconds = time(NULL);
    strftime(now, sizeof now, "%a %b %e %H:%M:%S %Y", localtime(&seconds));
    snprintf(cuda, sizeof cuda, "%llu.%llu", (number)node->cuda_driver_version / 1000,
             (number)node->cuda_driver_version % 1000 / 10);
    printf("%s\nThese GPUs are SIMULATED: programs cannot compute on them.\n", now);
    printf("+" WIDE "+\n| NVIDIA-SMI %-22s Driver Version: %-14s CUDA Version: %-9s|\n", node->driver_version, node->driver_version,
           cuda);
    printf("|-----------------------------------------+------------------------+----------------------+\n"
           "| GPU  Name                 Persistence-M | Bus-Id          Disp.A | Volatile Uncorr. ECC |\n"
           "| Fan  Temp   Perf          Pwr:Usage/Cap |           Memory-Usage | GPU-Util  Compute M. |\n"
           "|                                         |                        |               MIG M. |\n"
           "|=========================================+========================+======================|\n");
}

static void put_gpu(unsigned index, const struct seen_gpu *seen)
{
    const struct gpu *gpu = seen->gpu;
    const char *mig = !gpu->has_mig ? "N/A" : gpu->mig_mode ? "Enabled" : "Disabled";
    char memory[64] = "N/A"; /* NVML tells it per MIG device only */
    if (!gpu->mig_mode)
        snprintf(memory, sizeof memory, "%lluMiB / %6lluMiB", (number)seen->used_mib, (number)seen->memory_mib);
    printf("| %3u  %-30.30s On  |   %08X:%02X:%02X.%X Off | %20s |\n", index, gpu->name, gpu->bus.domain, gpu->bus.bus,
           gpu->bus.device, gpu->bus.function, gpu->mig_mode ? "On" : gpu->has_ecc ? "0" : "N/A");
    printf("| N/A   N/A    P0              N/A /  N/A | %22s | %7s      Default |\n", memory, gpu->mig_mode ? "N/A" : "0%");
    printf("|                                         |                        | %20s |\n" GPU_LINE, mig);
}

static void put_mig_devices(const struct view *view)
{
    printf("\n+" WIDE "+\n| MIG devices: %75s|\n" MIG_LINE, "");
    printf("| GPU  GI  CI  MIG |                     Memory-Usage |        Vol|        Shared         |\n"
           "|      ID  ID  Dev |                                  | SM     Unc| CE ENC  DEC  OFA  JPG |\n"
           "|                  |                                  |        ECC|                       |\n"
           "|==================+==================================+===========+=======================|\n");
    for (unsigned i = 0; i < view->count; i++)
        for (unsigned j = 0; j < view->gpus[i].mig_count; j++) {
            const struct mig_device *device = view->gpus[i].mig_devices[j];
            const struct mig_profile *has = &device->profile;
            printf("| %2u %4llu %3llu %3u  | %17s / %6lluMiB    |%3llu      0 |%3llu %3llu %4llu %4llu %4llu |\n" MIG_LINE, i,
                   (number)device->gpu_instance, (number)device->compute_instance, j, "0MiB", (number)has->memory_mib,
                   (number)device->multiprocessors, (number)has->copy_engines, (number)has->encoders, (number)has->decoders,
                   (number)has->ofa_engines, (number)has->jpeg_engines);
        }
}

static void put_process(unsigned index, const nvmlProcessInfo_t *process, enum process_type type)
{
    static const char *const types[] = {[COMPUTE] = "C", [GRAPHICS] = "G", [COMPUTE_AND_GRAPHICS] = "C+G"};
    char path[32], name[32];
    snprintf(path, sizeof path, "/proc/%u/comm", process->pid);
    FILE *file = fopen(path, "re");
    bool has_name = file != NULL && fscanf(file, "%31[^\n]", name) == 1;
    if (file != NULL)
        fclose(file);
    printf("| %4u   N/A  N/A %9u    %3s   %-41s %7lluMiB |\n", index, process->pid, types[type], has_name ? name : "-",
           (number)process->used_gpu_memory >> 20);
}

static void put_compute(unsigned index, const struct vgpu_slot *share)
{
    if (!share->core_limit)
        return;
    printf("GPU %u is a share with %d %% of the compute", index, share->hard_core);
    if (!share->hard_limit)
        printf(", and up to %d %% while the GPU is idle", share->soft_core);
    printf(".\n");
}

void table_print(const struct view *view)
{
    unsigned mig_count = 0;
    put_head(&view->node);
    for (unsigned i = 0; i < view->count; i++) {
        put_gpu(i, &view->gpus[i]);
        mig_count += view->gpus[i].mig_count;
    }
    if (mig_count > 0)
        put_mig_devices(view);
    printf("\n+" WIDE "+\n"
           "| Processes:                                                                              |\n"
           "|  GPU   GI   CI        PID   Type   Process name                              GPU Memory |\n"
           "|        ID   ID                                                               Usage      |\n"
           "|=========================================================================================|\n");
    unsigned process_count = 0;
    for (unsigned i = 0; i < view->count; i++)
        for (unsigned j = 0; j < view->gpus[i].gpu->process_count; j++, process_count++)
            put_process(i, &view->gpus[i].gpu->processes[j], view->gpus[i].gpu->process_types[j]);
    if (process_count == 0)
        printf("|  No running processes found                                                             |\n");
    printf("+" WIDE "+\n");
    for (unsigned i = 0; i < view->count; i++)
        put_compute(i, &view->gpus[i].share);
}
