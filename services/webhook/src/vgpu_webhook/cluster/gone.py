"""Remembers the UIDs of recently deleted objects, to tell them from objects that have not been stored yet."""

import time
from collections.abc import Callable

from vgpu_webhook.admission import Document

_KEPT_S = 300.0


class DeletedUids:
    """A listener for a watch. `uid in gone` is true for five minutes after the object was deleted."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._until_s: dict[str, float] = {}  # the oldest first

    def __contains__(self, uid: object) -> bool:
        return uid in self._until_s

    def note(self, _key: object, before: Document | None, now: Document | None) -> None:
        """Records a change. None stands for an object that does not exist."""
        if before is None or (now is not None and now["metadata"]["uid"] == before["metadata"]["uid"]):
            return
        now_s = self._clock()
        self._until_s[before["metadata"]["uid"]] = now_s + _KEPT_S
        while next(iter(self._until_s.values())) < now_s:
            del self._until_s[next(iter(self._until_s))]
