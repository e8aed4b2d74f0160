"""A recorder that keeps the node's Events instead of sending them."""

from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import NoRecorder


class NodeEvents(NoRecorder):
    """Keeps each Event as its reason, its type and its message."""

    def __init__(self) -> None:
        self.recorded: list[tuple[str, str, str]] = []

    def node(self, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None:
        self.recorded.append((reason.value, severity.value, note))
