#include "settings.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void set_percentage(struct settings *settings, const char *text)
{
    char *end;
    double value = strtod(text, &end);
    if (end != text && *end == '\0' && value > 0 && value <= 100)
        settings->thread_percentage = value;
}

static bool parse_ordinal(const char *text, unsigned long *ordinal)
{
    char *end;
    *ordinal = strtoul(text, &end, 10);
    return end != text && *end == '\0' && *ordinal < MAX_DEVICES;
}

void set_memory_limit(struct settings *settings, const char *device, const char *size)
{
    unsigned long ordinal;
    char *end;
    unsigned long amount = strtoul(size, &end, 10);
    bool is_size = end != size && (strcmp(end, "M") == 0 || strcmp(end, "G") == 0);
    if (is_size && parse_ordinal(device, &ordinal))
        settings->memory_limit_mib[ordinal] = *end == 'G' ? amount << 10 : amount;
}

void tell_memory_limit(const struct settings *settings, const char *device, char *answer, unsigned long answer_size)
{
    unsigned long ordinal;
    answer[0] = '\0';
    if (!parse_ordinal(device, &ordinal) || settings->memory_limit_mib[ordinal] == 0)
        return;
    unsigned long mib = settings->memory_limit_mib[ordinal];
    snprintf(answer, answer_size, mib >= 1024 ? "%luG\n" : "%luM\n", mib >= 1024 ? mib >> 10 : mib);
}
