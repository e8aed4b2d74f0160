/* A stand-in for nvidia-cuda-mps-control: the same options, files, answers and exit codes.
 *
 * Source: the program of the drivers 535.261.03 and 550.163.01, run without a GPU. CUDA programs are played by whoever connects to
 * the socket `control` and says PEER_IS_CLIENT.
 */
#include "daemon.h"

#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

static const char *directory(const char *variable, const char *otherwise)
{
    const char *value = getenv(variable);
    return value == NULL || value[0] == '\0' ? otherwise : value;
}

static const char *in_pipe_directory(const char *name)
{
    static char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", directory("CUDA_MPS_PIPE_DIRECTORY", "/tmp/nvidia-mps"), name);
    return path;
}

/* False where the path has no room in a socket's address. */
static bool name_socket(struct sockaddr_un *address)
{
    const char *path = in_pipe_directory("control");
    address->sun_family = AF_UNIX;
    if (strlen(path) >= sizeof address->sun_path)
        return false;
    strcpy(address->sun_path, path);
    return true;
}

/* Whether this process is the only daemon of the pipe directory. The kernel ends the lock with its process. */
static bool take_lock(void)
{
    struct flock all = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    int fd = open(in_pipe_directory("control_lock"), O_WRONLY | O_CREAT | O_CLOEXEC, 0666);
    return fd >= 0 && fcntl(fd, F_SETLK, &all) == 0;
}

static int listen_for_peers(void)
{
    struct sockaddr_un address = {0};
    int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (!name_socket(&address))
        return -1;
    unlink(address.sun_path);
    if (bind(listener, (struct sockaddr *)&address, sizeof address) != 0 || listen(listener, 64) != 0)
        return -1;
    chmod(address.sun_path, 0666);
    return listener;
}

static void write_pid(void)
{
    FILE *file = fopen(in_pipe_directory("nvidia-cuda-mps-control.pid"), "we");
    if (file != NULL) {
        fprintf(file, "%d", getpid());
        fclose(file);
    }
}

static int open_log(void)
{
    char path[PATH_MAX];
    const char *logs = directory("CUDA_MPS_LOG_DIRECTORY", "/var/log/nvidia-mps");
    mkdir(logs, 0700);
    snprintf(path, sizeof path, "%s/control.log", logs);
    return open(path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
}

/* In the background. Says a byte on `ready` once clients can connect, or the reason why not. */
static int run_daemon(int ready, bool is_multi_user)
{
    setsid();
    if (!take_lock()) {
        dprintf(ready, "An instance of this daemon is already running\n");
        return 1;
    }
    int listener = listen_for_peers(), log = open_log(), nothing = open("/dev/null", O_RDWR);
    if (listener < 0)
        return 1;
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
        dup2(nothing, fd);
    write_pid();
    dprintf(log, "Starting control daemon using socket %s\n", in_pipe_directory("control"));
    if (is_multi_user)
        dprintf(log, "Multi-user mode\n");
    dprintf(ready, "R");
    close(ready);
    serve(listener, log);
    unlink(in_pipe_directory("nvidia-cuda-mps-control.pid"));
    return 0;
}

static int start_daemon(bool is_multi_user)
{
    int ready[2];
    char answer[128];
    if (mkdir(directory("CUDA_MPS_PIPE_DIRECTORY", "/tmp/nvidia-mps"), 0777) == 0)
        chmod(directory("CUDA_MPS_PIPE_DIRECTORY", "/tmp/nvidia-mps"), 0777);
    if (pipe2(ready, O_CLOEXEC) != 0)
        return 1;
    if (fork() == 0)
        _exit(run_daemon(ready[1], is_multi_user));
    close(ready[1]);
    ssize_t got = read(ready[0], answer, sizeof answer);
    if (got == 1 && answer[0] == 'R')
        return 0;
    fwrite(answer, 1, got > 0 ? (size_t)got : 0, stdout);
    return 1;
}

/* Sends its standard input to the daemon, and prints the answers. */
static int send_commands(void)
{
    struct sockaddr_un address = {0};
    char bytes[4096] = {PEER_IS_COMMANDS};
    int daemon = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (!name_socket(&address) || connect(daemon, (struct sockaddr *)&address, sizeof address) != 0) {
        fprintf(stderr, "Cannot find MPS control daemon process\n");
        return 1;
    }
    for (ssize_t size = 1; size > 0; size = read(STDIN_FILENO, bytes, sizeof bytes))
        if (write(daemon, bytes, (size_t)size) != size)
            return 1;
    shutdown(daemon, SHUT_WR);
    for (ssize_t size; (size = read(daemon, bytes, sizeof bytes)) > 0;)
        fwrite(bytes, 1, (size_t)size, stdout);
    return 0;
}

int main(int count, char **arguments)
{
    if (count == 1)
        return send_commands();
    if (count == 2 && strcmp(arguments[1], "-d") == 0)
        return start_daemon(false);
    /* Newer drivers have -M. Source: dra-driver-nvidia-gpu, templates/mps-control-daemon.tmpl.yaml. */
    if (count == 3 && strcmp(arguments[1], "-d") == 0 && strcmp(arguments[2], "-M") == 0)
        return start_daemon(true);
    fprintf(stderr, "the stand-in knows no options but -d and -d -M\n");
    return 1;
}
