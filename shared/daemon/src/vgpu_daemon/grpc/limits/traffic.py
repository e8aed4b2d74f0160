"""Limits the total traffic of one HTTP/2 connection. Counts the frames itself, before h2 parses them.

h2 has no such limits. It needs far more time and memory for a frame than the client needs to send it.
"""

from dataclasses import dataclass

_PREFACE_BYTES = 24
_FRAME_HEAD_BYTES = 9
_HEADERS = 1  # the type of the frame that begins a call. Source: RFC 9113, section 6.2


@dataclass(frozen=True, slots=True, kw_only=True)
class TrafficLimit:
    """The most that a connection may send in its lifetime, and the maximum size of one call's decoded headers."""

    received_bytes: int
    frames: int
    calls: int
    headers_bytes: int


class TrafficCounter:
    """Counts what one connection has sent so far."""

    def __init__(self, budget: TrafficLimit) -> None:
        self._budget = budget
        self._bytes = self._frames = self._calls = 0
        self._skip = _PREFACE_BYTES  # the bytes until the next frame begins
        self._head = b""

    def allows(self, data: bytes) -> bool:
        """Counts the next bytes of the connection. Returns whether they are within the budget."""
        self._bytes += len(data)
        if self._bytes > self._budget.received_bytes:
            return False
        self._count_frames(data)
        return self._frames <= self._budget.frames and self._calls <= self._budget.calls

    def _count_frames(self, data: bytes) -> None:
        offset = 0
        while offset + self._skip < len(data):
            offset += self._skip
            part = data[offset : offset + _FRAME_HEAD_BYTES - len(self._head)]
            self._head += part
            offset += len(part)
            self._skip = 0
            if len(self._head) == _FRAME_HEAD_BYTES:
                self._frames += 1
                self._calls += self._head[3] == _HEADERS
                self._skip = int.from_bytes(self._head[:3], "big")
                self._head = b""
        self._skip -= len(data) - offset
