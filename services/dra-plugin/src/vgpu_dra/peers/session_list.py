"""Reassembles the list of live containers, which nri-plugin splits over several calls if it is long."""

from vgpu_proto import partitions
from vgpu_state.errors import NotReady


class SessionList:
    """Collects the parts of one list. nri-plugin starts over if it was restarted or lost a response."""

    def __init__(self) -> None:
        self._session = 0
        self._containers: list[partitions.Container] = []

    def add(self, request: partitions.SynchronizeRequest) -> list[partitions.Container] | None:
        """Adds a part. Returns the whole list if this was the last part, else None.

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
