/* A thread that samples how busy this process keeps each device, for the mock NVML. Processes do not slow each other down. */
#include "driver.h"
#include "ledger.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>

enum { PERIOD_MS = 166 }; /* NVML's shortest sample period is 1/6 s; source: nvml.h, nvmlUtilization_t */

static void sample(void)
{
    static uint64_t sampled_ns, done_ns[MAX_GPUS];
    LOCK();
    uint64_t now = now_ns();
    const struct device *device;
    for (CUdevice i = 0; (device = device_at(i)) != NULL; i++) {
        uint64_t done = device->queued_ns - (device->busy_until_ns > now ? device->busy_until_ns - now : 0);
        if (sampled_ns > 0 && now > sampled_ns)
            ledger_set_utilization(device->gpu->minor, (unsigned)((done - done_ns[i]) * 100 / (now - sampled_ns)));
        done_ns[i] = done;
    }
    sampled_ns = now;
}

static void *keep_sampling(void *unused)
{
    for (;; poll(NULL, 0, PERIOD_MS))
        sample();
    return unused;
}

void utilization_publish(void)
{
    static bool is_started;
    pthread_t thread;
    sigset_t all, before;
    if (is_started)
        return;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before); /* the program's own threads must get its signals */
    is_started = pthread_create(&thread, NULL, keep_sampling, NULL) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}
