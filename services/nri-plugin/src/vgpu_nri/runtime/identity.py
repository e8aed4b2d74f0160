"""Tells the runtime that runs this node's pods from another one on the same NRI socket, such as Docker's containerd.

All runtimes have the same default socket, and the last one to start replaces it. Only the node's runtime lists our pod.
"""

from __future__ import annotations

import os
import socket
import struct
from contextlib import suppress
from pathlib import Path

from vgpu_daemon import sockets
from vgpu_nri.protocol.session import Session

RuntimeInstance = tuple[int, int]

_UCRED = struct.Struct("3i")  # pid, uid, gid


class NodeRuntime:
    """The runtime that runs the pod `pod_uid`.

    The file `record` names the last session that is known to be with it, for the instance that inherits that session. The
    handover message cannot say so, because earlier releases reject a message with another key.
    """

    def __init__(self, pod_uid: str, record: Path) -> None:
        self.pod_uid = pod_uid
        self._record = record

    def confirm(self, session: Session) -> None:
        """Records that the session is with this runtime."""
        with suppress(OSError):  # At worst, the next instance reconnects.
            self._record.write_bytes(b"%d" % session.id)

    def is_confirmed(self, session: Session) -> bool:
        try:
            return self._record.read_bytes() == b"%d" % session.id
        except OSError:
            return False


def find_instance(socket_path: str) -> RuntimeInstance | None:
    """Returns a value that changes whenever a runtime starts, since it then creates the socket again. None if none listens."""
    try:
        status = os.stat(socket_path)
    except OSError:
        return None
    return (status.st_ino, status.st_mtime_ns) if sockets.has_listener(Path(socket_path)) else None


def describe_foreign(session: Session, connection: socket.socket, socket_path: str) -> str:
    """Returns which runtime is at the other end of the connection, and how to give the socket back to the node's."""
    pid, _, _ = _UCRED.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size))
    process = f" (PID {pid})" if pid else ""  # It is 0 without hostPID.
    return (
        f"{session.runtime_name} {session.runtime_version}{process} listens on {socket_path}, but does not run this pod; disable "
        "NRI in that runtime (Docker's containerd reads /etc/containerd/config.toml), restart it, and then restart the node's "
        "runtime, see docs/operate/troubleshooting.md#another-runtime-has-the-nri-socket"
    )
