"""Selects dra-plugin's Events about containers without a GPU request that are still true. Pure."""

from collections.abc import Iterable

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.model.events import is_before, last_seen
from vgpu_state.objects import unrequested


def select_current(pod: Document, events: Iterable[Document]) -> dict[str, Document]:
    """Returns the Event that describes each container now. One about the running instance's GPUs overrides the others."""
    statuses = {
        status["name"]: status
        for kind in ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
        for status in fields.sequence(pod, "status", kind)
    }
    own = (
        event
        for event in events
        if event.get("reason") in (unrequested.REASON_NONE, unrequested.REASON_KEPT)
        and event["involvedObject"].get("uid") == pod["metadata"].get("uid")
    )
    current = {}
    for event in sorted(own, key=lambda event: (event["reason"] == unrequested.REASON_KEPT, last_seen(event))):
        container, instance = unrequested.parse_subject(event.get("message") or "")
        if _holds_for(event, instance, statuses.get(container, {})):
            current[container] = event
    return current


def _holds_for(event: Document, instance: str, status: Document) -> bool:
    is_running = "running" in fields.mapping(status, "state")
    if event["reason"] == unrequested.REASON_KEPT:
        return is_running and str(status.get("containerID")).rpartition("/")[2].startswith(instance)
    # An Event from the time of an earlier instance does not show that this one was checked. Both times are the node's.
    return not (is_running and is_before(event, fields.mapping(status, "lastState", "terminated").get("finishedAt") or ""))
