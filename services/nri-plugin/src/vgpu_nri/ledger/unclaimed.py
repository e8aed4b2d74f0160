"""Remembers the containers with unclaimed GPUs that dra-plugin must still check, or check again.

The runtime lists them once per session. So they are also in a file, for the instance that inherits the session.
"""

import json
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

from vgpu_daemon import backoff
from vgpu_nri.containers import Pod, UnclaimedGpus

_MAX_TRACKED = 4096  # far more than a node's containers
_LONGEST_RETRY_S = 30.0  # A check can stay undecided for good, as for a container that kubelet has not created.


class UnclaimedContainers:
    """The containers in the order of their reports. Times are seconds of the event loop's clock."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._due_s: dict[UnclaimedGpus, float] = {}
        self._pauses_s: dict[UnclaimedGpus, Iterator[float]] = {}

    def restore(self) -> None:
        """Loads the file of an earlier instance."""
        with suppress(OSError, ValueError, TypeError, KeyError):
            self.add([UnclaimedGpus(**entry | {"pod": Pod(**entry["pod"])}) for entry in json.loads(self._file.read_bytes())])

    def add(self, containers: Collection[UnclaimedGpus]) -> None:
        """Makes the containers due now."""
        if containers:
            self._due_s = dict(list((self._due_s | dict.fromkeys(containers, 0.0)).items())[-_MAX_TRACKED:])
            self._pauses_s.clear()
            self._save()

    def due(self, now_s: float) -> list[UnclaimedGpus]:
        return [container for container, due_s in self._due_s.items() if due_s <= now_s]

    def postpone(self, container: UnclaimedGpus, *, until_s: float) -> None:
        """Moves the container behind all others."""
        self._due_s.pop(container, None)
        self._due_s[container] = until_s

    def back_off(self, container: UnclaimedGpus, *, now_s: float) -> None:
        """Postpones the container after a check without a verdict, for longer each time."""
        pauses_s = self._pauses_s.setdefault(container, backoff.delays_s(longest_s=_LONGEST_RETRY_S))
        self.postpone(container, until_s=now_s + next(pauses_s))

    def remove(self, container: UnclaimedGpus) -> None:
        self._pauses_s.pop(container, None)
        self._due_s.pop(container, None)
        self._save()

    def _save(self) -> None:
        staged = self._file.with_suffix(".new")
        with suppress(OSError):  # a full disk must fail no container
            if self._due_s:
                staged.write_text(json.dumps(list(map(asdict, self._due_s))))
                staged.replace(self._file)
            else:
                self._file.unlink()
