#include "share/membership.h"

#include "driver/driver.h"
#include "registry/registration.h"
#include "share/ledger.h"
#include "share/limits.h"
#include "system/cancellation.h"
#include "system/log.h"

#include <pthread.h>

/* A forked child cannot inherit this locked: it is taken only after cuInit, and then the driver fails in the child. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static _Atomic CUresult outcome = CUDA_ERROR_NOT_READY;

static void join_once(const struct limits_file *limits)
{
    DEFER_CANCELLATION();
    pthread_mutex_lock(&mutex);
    if (outcome == CUDA_ERROR_NOT_READY) {
        CUresult result = registration_start(limits);
        if (result == CUDA_SUCCESS)
            ledger_take_row();
        outcome = result;
    }
    pthread_mutex_unlock(&mutex);
}

CUresult membership_join(void)
{
    if (outcome != CUDA_ERROR_NOT_READY)
        return outcome;
    const struct limits_file *limits = limits_file();
    if (limits == nullptr) {
        LOG_ONCE(LIMITS_PATH " is missing or invalid, so CUDA is unavailable; recreate the pod");
        return CUDA_ERROR_NOT_PERMITTED;
    }
    /* Both libraries are loaded here, so that no later call needs the loader while it holds a lock. */
    driver_keep_loaded();
    nvml();
    join_once(limits);
    return outcome;
}
