/* cuGetProcAddress. The library is linked with -Bsymbolic, so it returns its own functions, never those of a preloaded library.
 *
 * Source: cuda.h, and the answers of libcuda 550.163.01, which needs no GPU for them.
 */
#include "driver.h"

#include <string.h>

/* Only the addresses are needed. Each has a name of its own here, because the declaration lacks the function's parameters. */
#define ENTRY(base, version, suffix) void entry_##base##suffix(void) __asm__(#base #suffix);
#include "entry_points.h"
#undef ENTRY

static const struct entry {
    const char *base, *suffix;
    int version;
    void *function;
} entries[] = {
#define ENTRY(base, version, suffix) {#base, #suffix, version, entry_##base##suffix},
#include "entry_points.h"
    {0},
};

static bool is_per_thread(const struct entry *entry)
{
    return strstr(entry->suffix, "_pt") != NULL;
}

static bool has_per_thread_version(const char *symbol)
{
    for (const struct entry *entry = entries; entry->base != NULL; entry++)
        if (strcmp(entry->base, symbol) == 0 && is_per_thread(entry))
            return true;
    return false;
}

EXPORT CUresult cuGetProcAddress_v2(const char *symbol, void **function, int version, cuuint64_t flags,
                                    CUdriverProcAddressQueryResult *status)
{
    LOCK();
    int driver = driver_state() == NULL ? version : (int)driver_state()->cuda_driver_version;
    REQUIRE_VALUE(symbol != NULL && function != NULL && flags <= 3);
    REQUIRE_VALUE(version <= driver || driver < 13000); /* older drivers answer with the newest function that they have */
    bool wants_per_thread = (flags & CU_GET_PROC_ADDRESS_PER_THREAD_DEFAULT_STREAM) && has_per_thread_version(symbol);
    bool is_known = false;
    *function = NULL;
    for (const struct entry *entry = entries; entry->base != NULL; entry++) {
        if (strcmp(entry->base, symbol) != 0 || entry->version > driver || is_per_thread(entry) != wants_per_thread)
            continue;
        is_known = true;
        if (entry->version <= version)
            *function = entry->function;
    }
    if (status != NULL)
        *status = *function != NULL ? CU_GET_PROC_ADDRESS_SUCCESS
                  : is_known        ? CU_GET_PROC_ADDRESS_VERSION_NOT_SUFFICIENT
                                    : CU_GET_PROC_ADDRESS_SYMBOL_NOT_FOUND;
    return CUDA_SUCCESS;
}

EXPORT CUresult cuGetProcAddress(const char *symbol, void **function, int version, cuuint64_t flags)
{
    REQUIRE(cuGetProcAddress_v2(symbol, function, version, flags, NULL));
    return *function != NULL ? CUDA_SUCCESS : CUDA_ERROR_NOT_FOUND;
}
