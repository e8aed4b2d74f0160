/* The driver's error log, from which programs explain their failures. It has the calls that failed a REQUIRE.
 *
 * It keeps about 100 entries, so needless errors push out the program's own. An unfinished event is an error of cuEventElapsedTime,
 * but not of cuEventQuery. Source: cuda.h, at cuLogsDumpToMemory, and NVIDIA's user-mode driver.
 */
#include "driver.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

enum { KEPT_ENTRIES = 100 };

/* Some calls fail before they take the driver's lock. */
static struct {
    const char *_Atomic function;
    _Atomic CUresult error;
} entries[KEPT_ENTRIES];
static _Atomic unsigned entry_count;

CUresult log_failure(const char *function, CUresult error)
{
    if (strncmp(function, "cu", 2) == 0 && isupper(function[2])) {
        unsigned index = entry_count++ % KEPT_ENTRIES;
        entries[index].error = error;
        entries[index].function = function;
    }
    return error;
}

/* A line has the function and its error. The buffer must hold them all. */
EXPORT CUresult cuLogsDumpToMemory(unsigned *iterator, char *buffer, size_t *size, unsigned flags)
{
    REQUIRE_VALUE(buffer != NULL && size != NULL && *size > 0 && flags == 0);
    unsigned end = entry_count, oldest = end > KEPT_ENTRIES ? end - KEPT_ENTRIES : 0;
    size_t room = *size, length = 0;
    buffer[0] = '\0';
    for (unsigned i = iterator != NULL && *iterator > oldest ? *iterator : oldest; i < end && length < room; i++)
        length += (size_t)snprintf(buffer + length, room - length, "%s %d\n", entries[i % KEPT_ENTRIES].function ?: "",
                                   entries[i % KEPT_ENTRIES].error);
    *size = length < room ? length : 0;
    REQUIRE_VALUE(length < room);
    if (iterator != NULL)
        *iterator = end;
    return CUDA_SUCCESS;
}
