#include "daemon.h"

#include "settings.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { MAX_PEERS = 64, LINE_SIZE = 256, PEER_AWAITS_END = 'Q' };

struct peer {
    int fd; /* -1: free */
    char kind;
    pid_t pid;
    char line[LINE_SIZE];
    size_t used;
};

static struct peer peers[MAX_PEERS];
static struct settings defaults = {.thread_percentage = 100}, of_server;
static pid_t server; /* 0: none */
static bool is_quitting;
static time_t forced_at; /* 0: never */
static int log_file;

static void say(struct peer *peer, const char *text)
{
    if (send(peer->fd, text, strlen(text), MSG_NOSIGNAL) < 0)
        return; /* whoever asked has gone */
}

static void close_peer(struct peer *peer)
{
    close(peer->fd);
    peer->fd = -1;
}

static unsigned count_clients(void)
{
    unsigned count = 0;
    for (struct peer *peer = peers; peer < peers + MAX_PEERS; peer++)
        count += peer->fd >= 0 && peer->kind == PEER_IS_CLIENT;
    return count;
}

/* The server is a program on the PATH, with the daemon's environment. It says a byte once it has CUDA. */
static bool start_server(void)
{
    int ready[2];
    char byte;
    if (pipe2(ready, O_CLOEXEC) != 0)
        return false;
    server = fork();
    if (server == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        dup2(ready[1], STDOUT_FILENO);
        execlp("nvidia-cuda-mps-server", "nvidia-cuda-mps-server", (char *)NULL);
        _exit(1);
    }
    close(ready[1]);
    bool is_ready = read(ready[0], &byte, 1) == 1;
    close(ready[0]);
    if (!is_ready) {
        waitpid(server, NULL, 0);
        server = 0;
    }
    of_server = defaults;
    return is_ready;
}

static void admit_client(struct peer *peer)
{
    struct ucred who;
    socklen_t size = sizeof who;
    getsockopt(peer->fd, SOL_SOCKET, SO_PEERCRED, &who, &size);
    peer->pid = who.pid;
    if (is_quitting || (server == 0 && !start_server()))
        close_peer(peer);
    else
        say(peer, (char[]){SERVER_IS_READY, '\0'});
}

static void list_clients(struct peer *asking)
{
    char line[32];
    for (struct peer *peer = peers; peer < peers + MAX_PEERS; peer++)
        if (peer->fd >= 0 && peer->kind == PEER_IS_CLIENT) {
            snprintf(line, sizeof line, "%d\n", peer->pid);
            say(asking, line);
        }
}

/* Commands about one server, whose PID is the first argument. */
static bool obey_about_server(struct peer *peer, char *const *words, char *answer, size_t size)
{
    bool lists = strcmp(words[0], "get_client_list") == 0;
    bool limits = strcmp(words[0], "set_device_pinned_mem_limit") == 0;
    bool tells_limit = strcmp(words[0], "get_device_pinned_mem_limit") == 0;
    bool sets = strcmp(words[0], "set_active_thread_percentage") == 0;
    bool gets = strcmp(words[0], "get_active_thread_percentage") == 0;
    if (!lists && !limits && !tells_limit && !sets && !gets)
        return false;
    if (server == 0 || atoi(words[1]) != server) {
        snprintf(answer, size, "Server %s not found\n", words[1]);
        return true;
    }
    if (lists)
        list_clients(peer);
    if (limits)
        set_memory_limit(&of_server, words[2], words[3]);
    if (tells_limit)
        tell_memory_limit(&of_server, words[2], answer, size);
    if (sets)
        set_percentage(&of_server, words[2]);
    if (sets || gets)
        snprintf(answer, size, "%.1f\n", of_server.thread_percentage);
    return true;
}

static bool obey_about_all(char *const *words, char *answer, size_t size)
{
    if (strcmp(words[0], "set_default_active_thread_percentage") == 0)
        set_percentage(&defaults, words[1]);
    else if (strcmp(words[0], "set_default_device_pinned_mem_limit") == 0)
        return set_memory_limit(&defaults, words[1], words[2]), true;
    else if (strcmp(words[0], "get_default_device_pinned_mem_limit") == 0)
        return tell_memory_limit(&defaults, words[1], answer, size), true;
    else if (strcmp(words[0], "get_default_active_thread_percentage") != 0)
        return false;
    snprintf(answer, size, "%.1f\n", defaults.thread_percentage);
    return true;
}

/* The daemon's ordinal of a device is its position in the daemon's $CUDA_VISIBLE_DEVICES. */
static void tell_client_limits(const char *uuid, char *answer, size_t size)
{
    const char *visible = getenv("CUDA_VISIBLE_DEVICES") ?: "", *found = strstr(visible, uuid);
    unsigned ordinal = 0;
    for (; found != NULL && visible < found; visible++)
        ordinal += *visible == ',';
    snprintf(answer, size, "%lu %.0f\n", of_server.memory_limit_mib[ordinal % MAX_DEVICES], of_server.thread_percentage);
}

static void obey(struct peer *peer, char *line)
{
    char *words[4] = {"", "", "", ""}, answer[LINE_SIZE + 32] = "", *rest = NULL;
    dprintf(log_file, "Cmd:%s\n", line);
    char *word = strtok_r(line, " ", &rest);
    for (int i = 0; i < 4 && word != NULL; i++, word = strtok_r(NULL, " ", &rest))
        words[i] = word;
    if (strcmp(words[0], "quit") == 0) {
        is_quitting = true;
        peer->kind = PEER_AWAITS_END;
        forced_at = strcmp(words[1], "-t") == 0 ? time(NULL) + atoi(words[2]) : 0;
    } else if (peer->kind == PEER_IS_CLIENT && strcmp(words[0], CLIENT_ASKS_LIMITS) == 0) {
        tell_client_limits(words[1], answer, sizeof answer);
    } else if (strcmp(words[0], "get_server_list") == 0) {
        if (server != 0)
            snprintf(answer, sizeof answer, "%d\n", server);
    } else if (!obey_about_all(words, answer, sizeof answer) && !obey_about_server(peer, words, answer, sizeof answer)) {
        snprintf(answer, sizeof answer, "Unknown command \"%s\"\n", words[0]);
    }
    say(peer, answer);
}

static void take(struct peer *peer, char byte)
{
    if (peer->kind == 0) {
        peer->kind = byte;
        if (byte == PEER_IS_CLIENT)
            admit_client(peer);
    } else if (byte != '\n') {
        if (peer->used < LINE_SIZE - 1)
            peer->line[peer->used++] = byte;
    } else {
        peer->line[peer->used] = '\0';
        peer->used = 0;
        obey(peer, peer->line);
    }
}

static void hear(struct peer *peer)
{
    char bytes[LINE_SIZE];
    ssize_t got = read(peer->fd, bytes, sizeof bytes);
    for (ssize_t i = 0; i < got && peer->fd >= 0 && peer->kind != PEER_AWAITS_END; i++)
        take(peer, bytes[i]);
    if (got > 0)
        return;
    if (peer->used > 0)
        take(peer, '\n'); /* the last line may lack its end */
    if (peer->kind != PEER_AWAITS_END)
        close_peer(peer);
}

static void accept_peer(int listener)
{
    int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    for (struct peer *peer = peers; fd >= 0 && peer < peers + MAX_PEERS; peer++)
        if (peer->fd < 0) {
            *peer = (struct peer){.fd = fd};
            return;
        }
    close(fd);
}

void serve(int listener, int log)
{
    log_file = log;
    for (int i = 0; i < MAX_PEERS; i++)
        peers[i].fd = -1;
    while (!is_quitting || (count_clients() > 0 && (forced_at == 0 || time(NULL) < forced_at))) {
        struct pollfd all[MAX_PEERS + 1] = {{listener, POLLIN, 0}};
        for (int i = 0; i < MAX_PEERS; i++)
            all[i + 1] = (struct pollfd){peers[i].kind == PEER_AWAITS_END ? -1 : peers[i].fd, POLLIN, 0};
        poll(all, MAX_PEERS + 1, is_quitting ? 100 : -1);
        for (int i = 0; i < MAX_PEERS; i++)
            if (all[i + 1].revents != 0)
                hear(&peers[i]);
        if (all[0].revents != 0)
            accept_peer(listener);
    }
    if (server != 0)
        kill(server, SIGKILL);
}
