/* Defects that tests switch on by writing their names into a copy of the library's file. The environment has no part in it. */
#include "control.h"

#include <signal.h>
#include <string.h>

/* Each name is between spaces. Not const, so that the compiler does not assume the content. */
__attribute__((used)) char defect_list[1024] = "vgpu-simulator defects:";

static struct sigaction previous_sighup, previous_sigint;

bool has_defect(const char *name)
{
    size_t length = strlen(name);
    for (const char *space = strchr(defect_list, ':') + 1; space != NULL && *space == ' '; space = strchr(space + 1, ' '))
        if (strncmp(space + 1, name, length) == 0 && space[1 + length] == ' ')
            return true;
    return false;
}

/* Like the real library's handler, this treats an ignored signal as a fatal one. */
static void handle(int number, siginfo_t *details, void *context)
{
    const struct sigaction *previous = number == SIGHUP ? &previous_sighup : &previous_sigint;
    if (number == SIGINT && has_defect("sigint-erases-count"))
        managed_forget_all();
    if (previous->sa_handler == SIG_DFL || (previous->sa_handler == SIG_IGN && has_defect("fatal-sighup"))) {
        signal(number, SIG_DFL);
        raise(number);
    } else if (previous->sa_flags & SA_SIGINFO) {
        previous->sa_sigaction(number, details, context);
    } else if (previous->sa_handler != SIG_IGN) {
        previous->sa_handler(number);
    }
}

void install_defective_handlers(void)
{
    struct sigaction action = {.sa_sigaction = handle, .sa_flags = SA_RESTART | SA_SIGINFO};
    if (!has_defect("fatal-sighup") && !has_defect("sigint-erases-count"))
        return;
    sigaction(SIGHUP, &action, &previous_sighup);
    sigaction(SIGINT, &action, &previous_sigint);
}
