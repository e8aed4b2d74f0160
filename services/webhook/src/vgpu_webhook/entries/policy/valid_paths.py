"""Decides which secret paths one replica accepts, and which an error may have shown to a user. Pure.

An API server whose watch is late still calls a replaced path, and so does a tenant who has seen that path in an error. They
differ only in their addresses: the API server's has called before that path existed.
"""

from collections.abc import Mapping
from dataclasses import dataclass

_REPLACED_S = 30.0  # for which any caller may use a replaced path
# The same for a caller that is older than the path. An informer replaces a silent watch within ten minutes.
# Source: k8s.io/client-go, tools/cache/reflector.go.
_LATE_WATCH_S = 600.0
_SILENT_CALLER_S = 3600.0  # after which an address may belong to another pod


@dataclass(slots=True, kw_only=True)
class _Path:
    configuration: str
    subject: str
    noted_s: float
    replaced_s: float | None = None
    is_shown: bool = False


@dataclass(slots=True, kw_only=True)
class _Caller:
    first_s: float
    last_s: float


class ValidPaths:
    """The current and the recently replaced paths, and the addresses that call them. `now_s` is a monotonic time."""

    def __init__(self) -> None:
        self._paths: dict[str, _Path] = {}
        self._callers: dict[str, _Caller] = {}

    def __contains__(self, path: str) -> bool:
        return path in self._paths

    @property
    def shown(self) -> frozenset[str]:
        """The paths that a user may know."""
        return frozenset(path for path, known in self._paths.items() if known.is_shown)

    def newest(self, subject: str) -> str:
        """Returns the current path of a subject, or "" if it has none."""
        return next((path for path, known in self._paths.items() if known.subject == subject and known.replaced_s is None), "")

    def subject_at(self, path: str, address: str, *, now_s: float) -> str | None:
        """Returns the subject of a path that this address may use, otherwise None."""
        known, caller = self._paths.get(path), self._callers.get(address)
        if known is None:
            return None
        valid_s = _LATE_WATCH_S if caller is not None and caller.first_s < known.noted_s else _REPLACED_S
        return known.subject if known.replaced_s is None or now_s - known.replaced_s < valid_s else None

    def note_paths(self, configuration: str, subjects: Mapping[str, str], *, now_s: float) -> None:
        """Records the paths that a configuration has now, each with its subject. Its other paths count as replaced."""
        for path, subject in subjects.items():
            self._paths.setdefault(path, _Path(configuration=configuration, subject=subject, noted_s=now_s)).replaced_s = None
        for path, known in list(self._paths.items()):
            if known.replaced_s is None:
                known.replaced_s = now_s if known.configuration == configuration and path not in subjects else None
            elif now_s - known.replaced_s >= _LATE_WATCH_S:
                del self._paths[path]
        self._callers = {address: seen for address, seen in self._callers.items() if now_s - seen.last_s < _SILENT_CALLER_S}

    def note_call(self, path: str, address: str, *, now_s: float) -> None:
        """Records a call of a current path. A new address is an API server that may have failed until now, or a tenant."""
        if path not in self._paths or self._paths[path].replaced_s is not None:
            return
        if address not in self._callers:
            self.mark_shown()
        self._callers.setdefault(address, _Caller(first_s=now_s, last_s=now_s)).last_s = now_s

    def note_failure(self, address: str) -> None:
        """Records a call that got no response. Only that of a known caller counts, because every pod can break a connection."""
        if address in self._callers:
            self.mark_shown()

    def mark_shown(self) -> None:
        """Marks the paths of all subjects, because they share their tokens."""
        for known in self._paths.values():
            known.is_shown = True
