/* The control daemon: it keeps the settings, starts the server for the first client, and waits for the clients before it ends. */
#ifndef VGPU_MPS_DAEMON_H
#define VGPU_MPS_DAEMON_H

/* What a peer says first on the socket `control`. The real protocol is NVIDIA's secret, this one is ours. */
enum { PEER_IS_COMMANDS = 'U', PEER_IS_CLIENT = 'C', SERVER_IS_READY = 'R' };

/* A client sends this and a device's UUID. The answer is its memory limit in MiB (0: none) and its thread percentage. */
#define CLIENT_ASKS_LIMITS "client_limits"

/* Serves on a listening socket until the command `quit`. `log` is open for appending. */
void serve(int listener, int log);

#endif
