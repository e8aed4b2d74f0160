#include "pacing/pacing.h"

#include "driver/driver.h"
#include "driver/streams.h"
#include "pacing/pacers.h"
#include "pacing/pauses.h"
#include "pacing/visit.h"
#include "share/membership.h"
#include "system/cancellation.h"

#include <string.h>

/* NCCL's kernels spin until their peers arrive. If they were charged, each pause of one rank would cause a longer one of another.
 * The CUDA runtime passes a CUkernel in place of a CUfunction. Drivers before 545 have neither query. */
static bool is_collective(CUcontext context, CUfunction function)
{
    if (function == nullptr)
        return false;
    const char *name = nullptr;
    struct visit visit = visit_begin(context);
    CUresult result = cuda()->cuFuncGetName(&name, function);
    if (result != CUDA_SUCCESS)
        result = cuda()->cuKernelGetName(&name, (CUkernel)function);
    visit_end(visit);
    return result == CUDA_SUCCESS && name != nullptr && strstr(name, "nccl") != nullptr;
}

static struct bill bill_of(struct pacer *pacer, const struct launch *launch)
{
    struct shape *shape = prices_find(&pacer->prices, launch->key);
    bool is_first = shape == nullptr;
    if (is_first)
        shape = prices_add(&pacer->prices, launch->key);
    /* The driver can reuse a function's handle, and another kernel must not inherit a collective's exemption. */
    if (is_first || shape->is_collective)
        shape->is_collective = is_collective(pacer->context, launch->function);
    if (launch->function == nullptr)
        pacer->has_graphs = true;
    /* A graph can contain a collective of any name. With several GPUs, any kernel can be one. */
    if (launch->function == nullptr || pacer->has_other_gpus)
        shape->may_wait = true;
    struct bill bill = prices_bill(&pacer->prices, shape, pacer->recent_lanes);
    bill.is_first = is_first;
    return bill;
}

static struct timer *admit(struct pacer *pacer, const struct launch *launch)
{
    pacer_refresh(pacer);
    if (pacer->percent == NO_LIMIT_PERCENT)
        return nullptr;
    struct bill bill = bill_of(pacer, launch);
    if (bill.lacks_price && !pause_for_prices(pacer, launch->stream))
        return nullptr;
    if (!bill.is_collective && !pause_for_debt(pacer, launch->stream))
        return nullptr;
    return pacer_charge(pacer, bill, launch->stream);
}

void pacing_begin(struct launch *launch)
{
    DEFER_CANCELLATION();
    /* In a forked child the first call fails, so the child never takes a lock that its parent held. */
    if (stream_is_capturing(launch->stream))
        return;
    if (stream_context(launch->stream, &launch->context) != CUDA_SUCCESS || launch->context == nullptr)
        return;
    /* A library can initialize the driver without passing our cuInit. Joining calls the loader, so it comes before the lock. */
    if (membership_join() != CUDA_SUCCESS)
        return;
    struct pacer *pacer = pacers_lock_context(launch->context);
    if (pacer == nullptr)
        return;
    struct timer *timer = admit(pacer, launch);
    pacers_unlock(pacer);
    if (timer != nullptr && timer_start(timer, launch->context, launch->stream))
        launch->timer = timer;
}

CUresult pacing_end(const struct launch *launch, CUresult result)
{
    if (launch->timer != nullptr)
        timer_stop(launch->timer, launch->context, launch->stream, result);
    return result;
}
