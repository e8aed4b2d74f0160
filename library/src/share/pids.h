/* Which of the PIDs that NVML reports belong to this container. */
#pragma once

/* The PIDs that registry has recorded. They include programs that use the GPU without CUDA. */
struct recorded_pids {
    char *text; /* nullptr if there is no list */
};

struct recorded_pids pids_read_recorded(void);
bool pids_is_recorded(struct recorded_pids recorded, unsigned pid);
void pids_free_recorded(struct recorded_pids recorded);

/* Whether a CUDA process of the container has identified itself with this PID. Call ledger_clear_dead_rows first. */
bool pids_is_in_ledger(unsigned pid);
