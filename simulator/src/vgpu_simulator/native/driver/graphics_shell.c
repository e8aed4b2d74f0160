/* graphics-shell NVML MINOR G|C+G: one long-lived graphics process, such as a desktop's compositor.
 *
 * NVML is the mock's library file. With C+G, NVML lists the process as a compute process too. Each line of input has the MiB to
 * hold, the utilization in percent, and the MiB that the GPU has for all its processes. The answer is "ok" or "out of memory".
 */
#include "../cuda/ledger.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int main(int argc, char **argv)
{
    unsigned long long mib, held_mib = 0, capacity_mib;
    unsigned percent;
    if (argc != 4 || (strcmp(argv[3], "G") != 0 && strcmp(argv[3], "C+G") != 0)) {
        fputs("usage: graphics-shell NVML MINOR G|C+G\n", stderr);
        return 2;
    }
    setlinebuf(stdout);
    ledger_open(argv[1]);
    while (scanf("%llu %u %llu", &mib, &percent, &capacity_mib) == 3) {
        struct gpu gpu = {.minor = strtoull(argv[2], NULL, 10)};
        ledger_add_to(&gpu);
        if (gpu.used_mib - held_mib + mib > capacity_mib) {
            puts("out of memory");
            continue;
        }
        if (!ledger_hold_as(gpu.minor, strcmp(argv[3], "G") == 0 ? GRAPHICS : COMPUTE_AND_GRAPHICS, held_mib = mib)) {
            perror(argv[1]);
            return 1;
        }
        ledger_set_utilization(gpu.minor, false, percent);
        puts("ok");
    }
    return 0;
}
