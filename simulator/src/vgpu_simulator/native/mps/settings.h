/* What the commands of nvidia-cuda-mps-control set and tell: thread percentages and memory limits. */
#ifndef VGPU_MPS_SETTINGS_H
#define VGPU_MPS_SETTINGS_H

enum { MAX_DEVICES = 32 };

/* Of all servers that start from now on, or of one that runs. A limit of 0: none. */
struct settings {
    double thread_percentage;
    unsigned long memory_limit_mib[MAX_DEVICES];
};

/* Takes "25" over if it is a percentage. Anything else changes nothing, and is not complained about, as in the real program. */
void set_percentage(struct settings *settings, const char *text);

/* Takes ("0", "1024M") over if the first is an ordinal and the second a size; else as above. A UUID is no ordinal. */
void set_memory_limit(struct settings *settings, const char *device, const char *size);

/* "1G\n" for 1536 MiB, because the real program leaves out the rest; "" where there is no limit. */
void tell_memory_limit(const struct settings *settings, const char *device, char *answer, unsigned long answer_size);

#endif
