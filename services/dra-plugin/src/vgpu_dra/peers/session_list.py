"""Puts the list of live containers together, which nri-plugin sends in several calls if it is long."""

from __future__ import annotations

from vgpu_proto import partitions
from vgpu_state.errors import NotReady


class SessionList:
    """The calls of one list, until the last one. An nri-plugin that was restarted, or lost an answer, begins again."""

    def __init__(self) -> None:
        self._session = 0
        self._containers: list[partitions.Container] = []

    def add(self, request: partitions.SynchronizeRequest) -> list[partitions.Container] | None:
        """The whole list, if this was its last part.

        Raises:
            NotReady: the parts before this one are not known. nri-plugin must send the list again.
        """
        if not request.sent_before:
            self._session, self._containers = request.session, []
        if (self._session, len(self._containers)) != (request.session, request.sent_before):
            raise NotReady(f"the first {request.sent_before} containers of the list are unknown; send the whole list again")
        self._containers.extend(request.containers)
        if request.more:
            return None
        whole, self._containers = self._containers, []
        return whole
