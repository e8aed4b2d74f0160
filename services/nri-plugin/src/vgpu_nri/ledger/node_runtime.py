"""Remembers whether a session is with the runtime that runs this node's pods, which is the one that lists our own pod."""

from contextlib import suppress
from pathlib import Path

from vgpu_nri.protocol.session import Session


class NodeRuntime:
    """The runtime that runs the pod `pod_uid`.

    The file `record` names the last session that is known to be with it, for the instance that inherits that session. The
    handover message cannot say so, because an instance rejects a message with another key.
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
