"""The logs that this test process follows, and the failures in them that no test has been charged with yet.

Each log stays open, so it can be read after its directory is removed. Each byte is read once.
"""

import os
import threading
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

from vgpu_testkit.logs.failures import find_failures


@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """A failure in a log. `service` is the name of a process, such as `dra-plugin`, or NAMESPACE/POD/CONTAINER."""

    service: str
    text: str

    def __str__(self) -> str:
        return f"{self.service} logged:\n{self.text}"


@dataclass(slots=True, kw_only=True)
class _Log:
    service: str
    path: Path
    fd: int
    is_cri: bool
    lines: int = 0
    failures: list[Failure] = field(default_factory=list)
    unfinished: bytes = b""
    partial: dict[bytes, bytes] = field(default_factory=lambda: defaultdict(bytes))  # by stream


_lock = threading.RLock()  # container logs are added by another thread
_open: dict[tuple[int, int], _Log] = {}  # by device and inode
_of_module: list[_Log] = []  # those that were open at some time during the current test module
_pending: list[Failure] = []


def watch_process(service: str, log: Path) -> None:
    """Follows what is appended to `log` from now on, until the file is removed. Call it before each start."""
    _read_all()  # closes removed logs, of which one test can leave hundreds
    fd = os.open(log, os.O_RDONLY | os.O_CREAT, 0o644)
    os.lseek(fd, 0, os.SEEK_END)
    _add(_Log(service=service, path=log, fd=fd, is_cri=False))


def watch_container(service: str, log: Path) -> None:
    """Follows a container's log from its first line, until the file is removed."""
    _add(_Log(service=service, path=log, fd=os.open(log, os.O_RDONLY), is_cri=True))


def release_below(directory: Path) -> None:
    """Reads the logs below a directory to their end, and closes them. An open log keeps an unmounted tmpfs in memory."""
    with _lock:
        for key in [key for key, log in _open.items() if log.path.is_relative_to(directory)]:
            _close(key)


def report(failure: Failure) -> None:
    """Adds a failure of a service that runs in the test's own process, and so has no log."""
    with _lock:
        _pending.append(failure)


def begin_module() -> None:
    """Makes `assert_clean_logs` forget the earlier test modules."""
    with _lock:
        _read_all()
        _of_module[:] = _open.values()
        for log in _of_module:
            log.failures.clear()


def take_failures() -> list[Failure]:
    """The failures since the last call."""
    with _lock:
        _read_all()
        taken, _pending[:] = list(_pending), []
        return taken


def assert_clean_logs(*services: str) -> dict[str, int]:
    """Asserts that each service has a log that was read during this test module, and that none has a failure.

    A service is a pattern for `Failure.service`, such as `gpu-system/*/dra-plugin`. Returns the lines read, by pattern.
    """
    with _lock:
        _read_all()
        found = {pattern: [log for log in _of_module if fnmatchcase(log.service, pattern)] for pattern in services}
        missing = [pattern for pattern, logs in found.items() if not logs]
        assert not missing, f"no log of {missing} was read, only of {sorted({log.service for log in _of_module})}"
        failures = [str(failure) for logs in found.values() for log in logs for failure in log.failures]
        assert not failures, "\n\n".join(failures)
        return {pattern: sum(log.lines for log in logs) for pattern, logs in found.items()}


def _add(log: _Log) -> None:
    status = os.fstat(log.fd)
    with _lock:
        if _open.setdefault((status.st_dev, status.st_ino), log) is log:
            _of_module.append(log)
        else:
            os.close(log.fd)


def _read_all() -> None:
    with _lock:
        for key, log in list(_open.items()):
            if os.fstat(log.fd).st_nlink == 0:
                _close(key)
            else:
                _read(log)


def _close(key: tuple[int, int]) -> None:
    log = _open.pop(key)
    _read(log, end=b"\n")
    os.close(log.fd)


def _read(log: _Log, *, end: bytes = b"") -> None:
    """Reads the log's new lines. `end` completes a last line whose writer was killed."""
    data = log.unfinished + b"".join(iter(lambda: os.read(log.fd, 1 << 16), b""))
    if not data:
        return
    *records, log.unfinished = (data if data.endswith(end) else data + end).split(b"\n")
    lines = [line.decode(errors="replace") for line in (_decode_cri(log, records) if log.is_cri else records)]
    failures = [Failure(service=log.service, text=text) for text in find_failures(lines)]
    log.lines += len(lines)
    log.failures += failures
    _pending.extend(failures)


def _decode_cri(log: _Log, records: list[bytes]) -> Iterator[bytes]:
    """A record is `TIME STREAM TAG TEXT`. The runtime splits a long line into records with the tag P, and a last one with F."""
    for record in records:
        _, stream, tag, text, *_ = *record.split(b" ", 3), b"", b"", b""
        log.partial[stream] += text
        if tag != b"P":
            yield log.partial.pop(stream)
