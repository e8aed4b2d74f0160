"""Reads what Kubernetes reports about a pod, in container states and Events, and explains the known messages. Pure.

An Event's own times, and those of containers, come from the clock of their reporter. Compare times of two machines only through
`written_at` or `node_clock_offset`.
"""

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timedelta
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import REASON_SHRINK_PENDING
from vgpu_kube.fields import claim_names
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation, It
from vgpu_kubectl.model.messages.foreign import parse_message
from vgpu_kubectl.model.objects.conditions import changed_at, find_condition, is_true
from vgpu_kubectl.model.objects.containers import Symptom, find_symptoms

NO_ROOM = "cannot allocate all claims"  # in the scheduler's message
STALE_ALLOCATION = "VgpuStaleAllocation"
_MAX_LISTED = 3
_TO_SECONDS = len("2026-01-01T00:00:00")
_ASK = markup("if that lasts, an administrator finds the cause with `kubectl vgpu doctor`")
_UNREGISTERED = Explanation("dra-plugin is not registered with kubelet on its node", _ASK)
NO_MODULE = Explanation(
    "NVIDIA's kernel module is not loaded on its node, as after a kernel update",
    "unless the driver is being upgraded, an administrator must install the module for the running kernel, and reboot the node",
)
_LINGERING = Explanation(
    "a deleted pod still runs on its GPU",
    "the node keeps that capacity reserved until the container has exited",
    markup("an administrator finds its process with `kubectl vgpu doctor`"),
)
# dra-plugin looks for deleted claims at least every ten minutes. It releases a whole GPU or a MIG device only at the second look.
_STILL_HELD = Explanation(
    "its node still holds that GPU capacity for an earlier pod",
    "it starts when that pod has terminated",
    "if that pod no longer exists, dra-plugin releases the capacity by itself, normally within ten minutes, or "
    "twenty if that pod had a whole GPU or a MIG device",
)
_STEPS = ("PodScheduled", "PodReadyToStartContainers")
_BEFORE_SANDBOX = ("FailedMount", "FailedPrepareDynamicResources", "VgpuPrepareRefused", "FailedCreatePodSandBox")
# Explanations for the messages that do not say what to do. docs/operate/troubleshooting.md has more about each.
_MEANINGS = {
    "created-without-nri": Explanation("nri-plugin was unavailable when the container was created", "kubelet will retry", _ASK),
    "unresolvable CDI devices": Explanation("the container runtime does not read CDI files", "enable CDI in its configuration"),
    "failed to find plugin manager.nvidia.com": _UNREGISTERED,
    "DRA driver manager.nvidia.com is not registered": _UNREGISTERED,
    "whose pod was deleted but is still running": _LINGERING,
    "the pod starts when enough is free": _STILL_HELD,
    "it is released when the pods of that claim terminate": _STILL_HELD,
    "Driver Not Loaded": NO_MODULE,  # NVML
    "driver not loaded": NO_MODULE,  # nvidia-container-cli
    "timed out trying to allocate devices": (
        Explanation(
            "the scheduler's search has too many combinations, which also delays other pods",
            "put the request for the largest MIG profile first, request fewer devices, or add a constraint with "
            "matchAttribute manager.nvidia.com/parentUUID",
        )
    ),
    'allocations.manager.nvidia.com" denied': (
        Explanation(
            It("waits for the GPU budget of its namespace, and the scheduler retries by itself"),
            markup("`kubectl vgpu top` shows the budget"),
        )
    ),
}
_IMMEDIATELY = timedelta(seconds=1)  # the resolution of a container's timestamps
_REGISTRATION = "if that was at its first CUDA call, see its log or registry's log"


class Reported(NamedTuple):
    """A warning of Kubernetes or of one of our services. The `reason` is that of its Event, or empty for a pod's condition."""

    reason: str
    message: str

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}" if self.reason else self.message


def container_symptoms(pod: Document, *, guess: str = _REGISTRATION) -> list[Symptom]:
    """Returns the symptoms of a pod that has not terminated. `guess` follows the exit code 1, unless the cause is known."""
    return find_symptoms(pod, lambda _container, code: guess if code == 1 else "")


def current_events(pod: Document, events: Iterable[Document]) -> Iterator[Document]:
    """Omits the Events of an earlier pod with the same name, and those of steps that the pod has passed."""
    events = list(events)
    uid, passed, since = pod["metadata"].get("uid"), _passed_reasons(pod), _last_progress(pod, node_clock_offset(events))
    latest = (scheduling_condition(pod) or {}).get("message")
    for event in events:
        about = event["involvedObject"]
        is_of_another = about.get("kind") == "Pod" and about.get("uid", uid) != uid
        if not is_of_another and event.get("reason") not in passed and not is_written_before(event, since):
            # The scheduler counts a later failure in the first one's Event, whatever its message.
            yield {**event, "message": latest} if latest and event.get("reason") == "FailedScheduling" else event


def explain_stale_allocation(pod: Document, events: Iterable[Document]) -> list[Explanation]:
    """Returns dra-plugin's finding that the pod gets the devices of an earlier allocation, which lasts as long as the pod."""
    own = (event for event in events if event["involvedObject"].get("uid") == pod["metadata"].get("uid"))
    messages = dict.fromkeys(str(event.get("message")) for event in own if event.get("reason") == STALE_ALLOCATION)
    return [parse_message(message).after("its ") for message in messages]


def latest_warnings(events: Iterable[Document]) -> list[str]:
    """Returns each of `latest_reports` as "reason: message"."""
    return list(map(str, latest_reports(events)))


def latest_reports(events: Iterable[Document]) -> list[Reported]:
    """Returns the newest warnings of each reason, the newest first."""
    newest: dict[str, Document] = {}
    for event in sorted((event for event in events if event.get("type") == "Warning"), key=last_seen):
        newest[str(event.get("reason"))] = event
    last = sorted(newest.values(), key=last_seen, reverse=True)[:_MAX_LISTED]
    return [Reported(str(event.get("reason")), (event.get("message") or "").strip()) for event in last]


def scheduling_condition(pod: Document) -> Document | None:
    """Returns the condition PodScheduled, if a scheduler has set it.

    SchedulingGated comes from the API server, and outlasts the gate.
    """
    condition = find_condition(pod, "PodScheduled")
    return condition if condition and condition.get("reason") != "SchedulingGated" else None


def scheduling_message(pod: Document) -> str:
    """Returns why a scheduler has last rejected the pod, or ""."""
    return str((scheduling_condition(pod) or {}).get("message") or "")


def explain_known_messages(sentences: Iterable[str]) -> list[Explanation]:
    """Returns the explanation of each known message in these sentences, without duplicates."""
    text = "\n".join(sentences)
    meanings = dict.fromkeys(meaning for words, meaning in _MEANINGS.items() if words in text)
    return [meaning for meaning in meanings if meaning != _STILL_HELD or _LINGERING not in meanings]


def since_registration(events: Iterable[Document], ready_since: str) -> Iterator[Document]:
    """Omits kubelet's complaints about an unregistered driver from before dra-plugin became ready."""
    return (
        event
        for event in events
        if not (_UNREGISTERED in explain_known_messages([event.get("message", "")]) and is_before(event, ready_since))
    )


def is_before(event: Document, moment: str) -> bool:
    """Returns whether the Event was last seen in an earlier second. Some timestamps have a fraction, and others have none."""
    return bool(last_seen(event)) and last_seen(event)[:_TO_SECONDS] < moment[:_TO_SECONDS]


def last_seen(event: Mapping[str, object]) -> str:
    series = event.get("series") or {}
    seen = series.get("lastObservedTime") if isinstance(series, dict) else None
    return str(seen or event.get("lastTimestamp") or event.get("eventTime") or "")


def written_at(event: Document) -> str:
    """Returns when the Event was last written, by the API server's clock. Without `managedFields`, it is `last_seen`."""
    writes = (entry.get("time") or "" for entry in fields.sequence(event, "metadata", "managedFields"))
    return max(writes, default="") or last_seen(event)


def is_written_before(event: Document, moment: str) -> bool:
    """Works like `is_before` for a moment on the API server's clock."""
    return is_before({"lastTimestamp": written_at(event)}, moment)


def node_clock_offset(events: Iterable[Document]) -> timedelta:
    """Returns how far the clock of a pod's node is ahead of the API server's, from the Event that it wrote with least delay."""
    of_node = (event for event in events if fields.mapping(event, "source").get("host") and last_seen(event))
    parse = datetime.fromisoformat
    return max((parse(last_seen(event)) - parse(written_at(event)) for event in of_node), default=timedelta())


def _passed_reasons(pod: Document) -> set[str]:
    """Returns the Event reasons that cannot be what blocks the pod now."""
    reasons = {REASON_SHRINK_PENDING, STALE_ALLOCATION}  # these have their own explanations
    if all(claim_names(pod).values()):
        reasons.add("FailedResourceClaimCreation")
    if pod["spec"].get("nodeName"):
        reasons.add("FailedScheduling")
    return reasons | set(_BEFORE_SANDBOX if is_true(pod, "PodReadyToStartContainers") else ())


def _last_progress(pod: Document, offset: timedelta) -> str:
    """Returns the API server's time of the pod's last progress. Of the unready containers, the earliest start counts."""
    scheduled, sandboxed = (changed_at(pod, step) if is_true(pod, step) else "" for step in _STEPS)
    statuses = fields.sequence(pod, "status", "containerStatuses")
    started = min((_last_start(status) for status in statuses if not status.get("ready")), default="")
    on_node = (datetime.fromisoformat(moment) - offset for moment in (started, sandboxed) if moment)
    return max(pod["metadata"].get("creationTimestamp") or "", scheduled, *map(datetime.isoformat, on_node))


def _last_start(container: Document) -> str:
    states = (*fields.mapping(container, "state").values(), *fields.mapping(container, "lastState").values())
    return max((state.get("startedAt") or "" for state in states if not _failed_immediately(state)), default="")


def _failed_immediately(state: Document) -> bool:
    """Returns whether the state may be that of a container which its start hook has stopped. Such a start is no progress."""
    if state.get("exitCode") != 1 or not (state.get("startedAt") and state.get("finishedAt")):
        return False
    return datetime.fromisoformat(state["finishedAt"]) - datetime.fromisoformat(state["startedAt"]) <= _IMMEDIATELY
