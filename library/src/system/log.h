/* Messages on the program's standard error. */
#pragma once

#include <stdatomic.h>

[[gnu::format(printf, 1, 2)]] void log_line(const char *format, ...);

/* Prints a message only the first time that the process reaches this line of the source. */
#define LOG_ONCE(...) \
    do { \
        static atomic_bool was_logged_; \
        if (!atomic_exchange(&was_logged_, 1)) \
            log_line(__VA_ARGS__); \
    } while (0)
