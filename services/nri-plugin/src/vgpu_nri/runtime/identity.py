"""Identifies the runtime that listens on the NRI socket.

All runtimes have the same default socket, also Docker's containerd, and the last one to start replaces it.
"""

import os
import socket
from pathlib import Path

from vgpu_daemon import sockets
from vgpu_nri.protocol.session import Session

RuntimeInstance = tuple[int, int]


def find_instance(socket_path: str) -> RuntimeInstance | None:
    """Returns a value that changes whenever a runtime starts, since it then creates the socket again. None if none listens."""
    try:
        status = os.stat(socket_path)
    except OSError:
        return None
    return (status.st_ino, status.st_mtime_ns) if sockets.has_listener(Path(socket_path)) else None


def describe_foreign(session: Session, connection: socket.socket, socket_path: str) -> str:
    """Returns which runtime is at the other end of the connection, and how to give the socket back to the node's."""
    pid, _, _ = sockets.peer_credentials(connection)
    process = f" (PID {pid})" if pid else ""  # It is 0 without hostPID.
    return (
        f"{session.runtime_name} {session.runtime_version}{process} listens on {socket_path}, but does not run this pod; disable "
        "NRI in that runtime (Docker's containerd reads /etc/containerd/config.toml), restart it, and then restart the node's "
        "runtime, see docs/operate/troubleshooting.md#another-runtime-has-the-nri-socket"
    )
