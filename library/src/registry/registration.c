#include "registry/registration.h"

#include "registry/wire.h"
#include "system/cancellation.h"
#include "system/clock.h"
#include "system/log.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define NEVER INT64_MAX
#define FIRST_PAUSE_NS (10 * SECOND_NS)
#define LONGEST_PAUSE_NS (160 * SECOND_NS)

/* A registry that runs sends its settings at once. While it is down, connections wait in the socket's queue. */
struct patience {
    int greeting_ms;
    int answer_ms;
};

static const struct patience at_start = {.greeting_ms = 2000, .answer_ms = 12000};
static const struct patience at_allocation = {.greeting_ms = 50, .answer_ms = 500};

static atomic_bool is_rejected;
/* A thread claims a repetition by setting this to NEVER. Only that thread touches `pause_ns`. */
static _Atomic int64_t repeat_at_ns = NEVER;
static int64_t pause_ns = FIRST_PAUSE_NS;

/* The program's signals only interrupt the wait. */
static bool wait_until_readable(int fd, int64_t deadline_ns)
{
    struct pollfd readable = {.fd = fd, .events = POLLIN};
    for (int64_t left_ns = deadline_ns - clock_now_ns(); left_ns > 0; left_ns = deadline_ns - clock_now_ns()) {
        int ready = poll(&readable, 1, (int)(left_ns / MILLISECOND_NS) + 1);
        if (ready >= 0 || errno != EINTR)
            return ready > 0;
    }
    return false;
}

static enum verdict receive_verdict(int fd, struct patience patience, char reason[MAX_REASON_BYTES])
{
    unsigned char answer[MAX_ANSWER_BYTES];
    size_t length = 0;
    int64_t started_ns = clock_now_ns();
    enum verdict verdict = VERDICT_INCOMPLETE;
    while (verdict == VERDICT_INCOMPLETE) {
        int limit_ms = length == 0 ? patience.greeting_ms : patience.answer_ms;
        if (!wait_until_readable(fd, started_ns + limit_ms * MILLISECOND_NS))
            return VERDICT_NONE;
        ssize_t received = recv(fd, answer + length, sizeof answer - length, 0);
        if (received <= 0)
            return VERDICT_NONE;
        length += (size_t)received;
        verdict = wire_decode_answer(answer, length, reason);
    }
    return verdict;
}

static enum verdict call(const struct limits_file *limits, struct patience patience, char reason[MAX_REASON_BYTES])
{
    unsigned char request[MAX_REQUEST_BYTES];
    size_t length = wire_encode_request(limits, patience.answer_ms, request);
    const struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = REGISTRY_PATH};
    /* A blocking connect would wait for as long as the queue is full. */
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return VERDICT_NONE;
    enum verdict verdict = VERDICT_NONE;
    if (connect(fd, (const struct sockaddr *)&address, sizeof address) == 0 &&
        send(fd, request, length, MSG_NOSIGNAL) == (ssize_t)length)
        verdict = receive_verdict(fd, patience, reason);
    close(fd);
    return verdict;
}

static void register_process(const struct limits_file *limits, struct patience patience)
{
    DEFER_CANCELLATION();
    char reason[MAX_REASON_BYTES];
    switch (call(limits, patience, reason)) {
    case VERDICT_ACCEPTED:
        break;
    case VERDICT_REJECTED:
        log_line("registry rejected this process, so it cannot use the GPU: %s", reason);
        is_rejected = true;
        break;
    case VERDICT_MALFORMED:
        log_line("the answer on " REGISTRY_PATH " is invalid, so this process cannot use the GPU; recreate the pod");
        is_rejected = true;
        break;
    case VERDICT_INCOMPLETE:
    case VERDICT_NONE:
        LOG_ONCE("registry has not recorded this process yet; its limits apply, but a borrower may still hold its memory");
        int64_t due_ns = clock_now_ns() + pause_ns;
        if (pause_ns < LONGEST_PAUSE_NS)
            pause_ns *= 2;
        repeat_at_ns = due_ns;
        break;
    }
}

CUresult registration_start(const struct limits_file *limits)
{
    if ((limits->compatibility_mode & MODE_REGISTERS) == MODE_REGISTERS)
        register_process(limits, at_start);
    return is_rejected ? CUDA_ERROR_NOT_PERMITTED : CUDA_SUCCESS;
}

CUresult registration_repeat(const struct limits_file *limits)
{
    int64_t due_ns = repeat_at_ns;
    if (due_ns != NEVER && due_ns <= clock_now_ns() && atomic_compare_exchange_strong(&repeat_at_ns, &due_ns, NEVER))
        register_process(limits, at_allocation);
    return is_rejected ? CUDA_ERROR_NOT_PERMITTED : CUDA_SUCCESS;
}
