/* The timeline of each device, and a thread that samples it for the mock NVML. Processes do not slow each other down. */
#include "driver.h"
#include "ledger.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>

enum { LAUNCH_NS = 2000, SECOND_NS = 1000000000, QUEUE_LENGTH = 1024 };
enum { PERIOD_MS = 166 }; /* NVML's shortest sample period is 1/6 s; source: nvml.h, nvmlUtilization_t */

static uint64_t sampled_ns;

/* Any work in the last second is at least 1 %: vgpu-manager's library blocks launches until it has seen a first sample. */
static void sample(void)
{
    static uint64_t done_ns[MAX_GPUS];
    LOCK();
    uint64_t now = now_ns();
    const struct device *device;
    for (CUdevice i = 0; (device = device_at(i)) != NULL; i++) {
        uint64_t done = device->queued_ns - (device->busy_until_ns > now ? device->busy_until_ns - now : 0);
        uint64_t percent = (done - done_ns[i]) * 100 / (now - sampled_ns);
        ledger_set_utilization(device->gpu->minor, device->is_mps_client, (unsigned)percent ?: device->busy_until_ns + SECOND_NS > now);
        done_ns[i] = done;
    }
    sampled_ns = now;
}

static void *keep_sampling(void *unused)
{
    for (;;) {
        poll(NULL, 0, PERIOD_MS);
        sample();
    }
    return unused;
}

static void start_sampling(void)
{
    pthread_t thread;
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before); /* the program's own threads must get its signals */
    pthread_create(&thread, NULL, keep_sampling, NULL);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}

void device_occupy(struct device *device, uint64_t work_ns)
{
    uint64_t now = now_ns(), duration_ns = LAUNCH_NS + work_ns, queue_ns = QUEUE_LENGTH * duration_ns + SECOND_NS;
    if (sampled_ns == 0) {
        sampled_ns = now;
        start_sampling();
    }
    device->busy_until_ns = (device->busy_until_ns > now ? device->busy_until_ns : now) + duration_ns;
    device->queued_ns += duration_ns;
    if (device->busy_until_ns - now > queue_ns)
        wait_until(device->busy_until_ns - queue_ns);
}
