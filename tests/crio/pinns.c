/* A stand-in for CRI-O's helper `pinns`, which creates a pod's namespaces and keeps them alive with bind mounts.
 *
 *   pinns -d DIRECTORY -f NAME [-s SYSCTL=VALUE]... [--ipc[=host]] [--net[=host]] [--user[=host]] [--uts[=host]]
 *         [--uid-mapping=RANGES --gid-mapping=RANGES]
 *
 * Each namespace appears as DIRECTORY/<kind>ns/NAME. A range is `inside-outside-length@`.
 * Source: the caller, NewPodNamespaces in CRI-O's internal/config/nsmgr/nsmgr_linux.go.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <getopt.h>
#include <limits.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { KINDS = 4, UID_MAPPING = KINDS, GID_MAPPING, MAX_SYSCTLS = 64 };

static const int CLONE_FLAGS[KINDS] = {CLONE_NEWIPC, CLONE_NEWNET, CLONE_NEWUSER, CLONE_NEWUTS};
static const struct option OPTIONS[] = {
    {"ipc", optional_argument, NULL, 0},
    {"net", optional_argument, NULL, 1},
    {"user", optional_argument, NULL, 2},
    {"uts", optional_argument, NULL, 3},
    {"uid-mapping", required_argument, NULL, UID_MAPPING},
    {"gid-mapping", required_argument, NULL, GID_MAPPING},
    {0},
};

struct request {
    char *directory, *name, *uids, *gids, *sysctls[MAX_SYSCTLS];
    int sysctl_count, clone_flags;
    bool pinned[KINDS];
};

static struct request parse(int argc, char **argv) {
    struct request request = {0};
    for (int option; (option = getopt_long(argc, argv, "d:f:s:", OPTIONS, NULL)) != -1;) {
        if (option < KINDS) {
            request.pinned[option] = true;
            if (!optarg || strcmp(optarg, "host") != 0) request.clone_flags |= CLONE_FLAGS[option];
        } else if (option == UID_MAPPING) request.uids = optarg;
        else if (option == GID_MAPPING) request.gids = optarg;
        else if (option == 'd') request.directory = optarg;
        else if (option == 'f') request.name = optarg;
        else if (option == 's' && request.sysctl_count < MAX_SYSCTLS) request.sysctls[request.sysctl_count++] = optarg;
        else errx(2, "unknown option, or more than %d sysctls", MAX_SYSCTLS);
    }
    if (!request.directory || !request.name) errx(2, "-d and -f are required");
    return request;
}

static void replace(char *text, char old, char new) {
    while ((text = strchr(text, old))) *text++ = new;
}

static void write_file(const char *path, const char *text) {
    int fd = open(path, O_WRONLY);
    if (fd < 0 || write(fd, text, strlen(text)) < 0) err(1, "cannot write %s", path);
    close(fd);
}

static void set_sysctl(char *setting) {
    char path[PATH_MAX], *name = strsep(&setting, "=");
    if (!setting) errx(2, "sysctl %s has no value", name);
    replace(name, '.', '/');
    snprintf(path, sizeof path, "/proc/sys/%s", name);
    write_file(path, setting);
}

static void map_ids(pid_t child, const char *file, char *ranges) {
    char path[PATH_MAX];
    replace(ranges, '-', ' ');
    replace(ranges, '@', '\n');
    snprintf(path, sizeof path, "/proc/%d/%s", child, file);
    write_file(path, ranges);
}

static void pin(pid_t child, const char *kind, const struct request *request) {
    char source[PATH_MAX], target[PATH_MAX];
    snprintf(source, sizeof source, "/proc/%d/ns/%s", child, kind);
    snprintf(target, sizeof target, "%s/%sns/%s", request->directory, kind, request->name);
    int fd = open(target, O_RDONLY | O_CREAT, 0444);
    if (fd < 0 || mount(source, target, NULL, MS_BIND, NULL) != 0) err(1, "cannot mount %s on %s", source, target);
    close(fd);
}

/* Only a process outside a user namespace can write its mappings and mount it, so a child enters the namespaces and waits. */
static int inhabit(struct request *request) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (unshare(request->clone_flags) != 0) err(1, "cannot create the namespaces");
    raise(SIGSTOP);
    if ((request->clone_flags & CLONE_NEWUSER) && setuid(0) != 0) err(1, "cannot become root of the user namespace");
    for (int i = 0; i < request->sysctl_count; i++) set_sysctl(request->sysctls[i]);
    return 0;
}

int main(int argc, char **argv) {
    struct request request = parse(argc, argv);
    int status;
    pid_t child = fork();
    if (child < 0) err(1, "cannot fork");
    if (child == 0) return inhabit(&request);

    if (waitpid(child, &status, WUNTRACED) < 0 || !WIFSTOPPED(status)) return 1;
    if (request.uids) map_ids(child, "uid_map", request.uids);
    if (request.gids) map_ids(child, "gid_map", request.gids);
    for (int kind = 0; kind < KINDS; kind++)
        if (request.pinned[kind]) pin(child, OPTIONS[kind].name, &request);
    kill(child, SIGCONT);
    return waitpid(child, &status, 0) < 0 || status != 0;
}
