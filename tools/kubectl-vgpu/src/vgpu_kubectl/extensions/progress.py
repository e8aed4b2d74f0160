"""Reads an extension's progress from its companion pod and from Events."""

import re
from collections.abc import Iterable, Sequence

from vgpu_kube import extension
from vgpu_kube.documents import Document
from vgpu_kubectl.extensions.obstacles import ExtensionRejected
from vgpu_kubectl.model.events import NO_ROOM, latest_warnings
from vgpu_kubectl.model.objects.conditions import find_condition, is_true
from vgpu_kubectl.transport.errors import Rejected

# The scheduler may still count a released claim, or count a new neighbor twice. In the second case it retries once kubelet has
# reached that pod and dra-plugin has annotated a ResourceSlice, which it does up to 2 s later.
_UNSCHEDULABLE_S = 10.0
_CLAIM_NOT_CACHED = re.compile(r"could not find ResourceClaim|resourceclaim\S* \S+ not found")


def messages_about(claim: str, events: Iterable[Document]) -> list[str]:
    """Returns the messages that name this claim."""
    name = re.compile(rf"(?<![\w.-]){re.escape(claim)}(?![\w-]|\.\w)")
    return [event["message"] for event in events if name.search(event.get("message", ""))]


def is_prepared(companion: Document) -> bool:
    """Returns whether Prepare has succeeded. kubelet creates the sandbox only afterwards."""
    return is_true(companion, "PodReadyToStartContainers") or companion["status"].get("phase") == "Running"


def describe_wait(companion: Document, events: Sequence[Document], *, elapsed_s: float, no_room: str) -> str:
    """Returns what a companion that is not prepared waits for. `events` are its own.

    Raises:
        Rejected: the scheduler or the node has rejected it.
    """
    if node := companion["spec"].get("nodeName"):
        _check_accepted(node, events)
        warnings = latest_warnings(event for event in events if event.get("reason") != "FailedScheduling")
        return ": ".join([f"waiting for node {node} to apply the limit", *warnings[:1]])
    condition = find_condition(companion, "PodScheduled")
    message = condition.get("message", "")
    is_transient = companion["status"].get("nominatedNodeName") or _CLAIM_NOT_CACHED.search(message)
    if condition.get("reason") == "Unschedulable" and elapsed_s >= _UNSCHEDULABLE_S and not is_transient:
        if no_room and NO_ROOM in message:
            raise ExtensionRejected(no_room, is_gpu_full=True)
        raise ExtensionRejected(f"the companion pod cannot be scheduled: {message}")
    return "waiting for the scheduler" + (f": {message}" if message and NO_ROOM not in message else "")


def _check_accepted(node: str, events: Sequence[Document]) -> None:
    """Raises Rejected if an Event shows that the node has rejected the extension.

    dra-plugin's Event is the most concise, but it is rate-limited. kubelet's quotes the same error.
    """
    for event in sorted(events, key=lambda event: event.get("reason") != extension.REASON_REJECTED):
        message = event.get("message", "")
        if event.get("reason") == extension.REASON_REJECTED or extension.REJECTION_MARKER in message:
            raise Rejected(f"node {node} rejected the change: {message}")
