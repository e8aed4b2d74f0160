#include "system/log.h"

#include "system/cancellation.h"

#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

enum { MAX_MESSAGE_BYTES = 1024 };

/* A write would then raise SIGPIPE. */
static bool has_lost_reader(int fd)
{
    struct pollfd output = {.fd = fd, .events = POLLOUT};
    return poll(&output, 1, 0) > 0 && (output.revents & (POLLERR | POLLHUP)) != 0;
}

/* This avoids the stream stderr, whose lock, buffer and orientation belong to the program. */
void log_line(const char *format, ...)
{
    DEFER_CANCELLATION();
    char message[MAX_MESSAGE_BYTES];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(message, sizeof message, format, arguments);
    va_end(arguments);
    if (!has_lost_reader(STDERR_FILENO))
        dprintf(STDERR_FILENO, "vgpu: %s\n", message);
}
