"""A container that causes very many operations leaves room for what is told of the others."""

import pytest
import structlog
from structlog.typing import EventDict

from vgpu_daemon.logs import LogRateLimiter, RecentOperations

NOTE = "further lines about this container are suppressed for up to a minute"


class Log:
    """The lines that are written, at a time that the test sets."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.written: list[EventDict] = []
        self._share = LogRateLimiter(lambda: self.now_s)

    def line(self, **keys: object) -> None:
        try:
            self.written.append(self._share(None, "info", {"event": "registration", **keys}))
        except structlog.DropEvent:
            return


@pytest.mark.parametrize("key", ["container_id", "tenant"])
def test_the_lines_of_one_container_end_with_a_note_and_those_of_others_go_on(key: str) -> None:
    log = Log()

    for _ in range(1000):
        log.line(**{key: "loop"})
    for _ in range(3):
        log.line(**{key: "neighbour"})
        log.line(event="serving")

    assert [line.get(key) for line in log.written] == ["loop"] * 60 + ["neighbour", None] * 3
    assert [line.get("note") for line in log.written[58:61]] == [None, NOTE, None]


def test_tracebacks_have_a_limit_of_their_own() -> None:
    log = Log()

    for has_traceback in (False, True):
        for _ in range(100):
            log.line(tenant="loop", exc_info=has_traceback)

    assert [line["exc_info"] for line in log.written] == [False] * 60 + [True] * 60


def test_a_container_is_heard_again_after_a_minute() -> None:
    log = Log()
    for _ in range(61):
        log.line(container_id="loop")

    log.now_s = 61.0
    log.line(container_id="loop")

    assert len(log.written) == 61


def test_one_container_has_a_tenth_of_the_last_operations() -> None:
    recent = RecentOperations(20)

    recent.add({"container_id": "neighbour", "n": 0})
    for n in range(1, 50):
        recent.add({"container_id": "loop", "n": n})
    for n in range(50, 53):
        recent.add({"n": n})

    assert [entry["n"] for entry in recent.entries()] == [0, 48, 49, 50, 51, 52]
