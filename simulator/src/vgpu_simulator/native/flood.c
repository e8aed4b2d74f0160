/* Floods a unix socket, as a hostile container may: flood SOCKET FILE KEPT
 *
 * Connects again and again, sends the content of FILE on each connection, and reads no answer. The last KEPT connections stay open.
 * Runs until it is killed. */

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

enum { MOST_BYTES = 4 << 20, MOST_KEPT = 900 };

static char content[MOST_BYTES];
static int kept[MOST_KEPT];

static size_t read_content(const char *path) {
    FILE *file = fopen(path, "rb");
    if (file == NULL) {
        perror(path);
        exit(1);
    }
    size_t size = fread(content, 1, sizeof content, file);
    fclose(file);
    return size;
}

/* Sends all, or as much as the other side takes. */
static void send_all(int fd, size_t size) {
    for (size_t sent = 0; sent < size;) {
        ssize_t part = send(fd, content + sent, size - sent, MSG_NOSIGNAL);
        if (part <= 0) {
            return;
        }
        sent += (size_t)part;
    }
}

int main(int argc, char **argv) {
    if (argc != 4) {
        fprintf(stderr, "usage: flood SOCKET FILE KEPT\n");
        return 2;
    }
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s", argv[1]);
    size_t size = read_content(argv[2]);
    int most = atoi(argv[3]);
    most = most < 1 ? 1 : most > MOST_KEPT ? MOST_KEPT : most;
    memset(kept, -1, sizeof kept);
    const struct timespec pause = {.tv_nsec = 1000000};

    for (int at = 0;; at = (at + 1) % most) {
        if (kept[at] >= 0) {
            close(kept[at]);
        }
        kept[at] = socket(AF_UNIX, SOCK_STREAM, 0);
        fcntl(kept[at], F_SETFL, O_NONBLOCK);
        if (connect(kept[at], (struct sockaddr *)&address, sizeof address) != 0) {
            nanosleep(&pause, NULL); /* the queue of the socket is full */
            continue;
        }
        fcntl(kept[at], F_SETFL, 0);
        struct timeval patience = {.tv_sec = 1};
        setsockopt(kept[at], SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience);
        send_all(kept[at], size);
    }
}
