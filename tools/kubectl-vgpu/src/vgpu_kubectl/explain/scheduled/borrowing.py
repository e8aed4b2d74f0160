"""Explains a borrower: why its node does not lend, why it was stopped, and what denied it memory.

Its limit has moved since a denial, so the cause follows from two bounds that do not move. With a share of 1Gi, a maximum of 6Gi
and 4Gi that no share has reserved, it can reach 5Gi. A need of 7Gi fails at the maximum, one of 5.5Gi at the reservations, and
one of 3Gi only because another borrower had the memory. The advice has no commands, because each remedy recreates a pod.
"""

import re
from datetime import datetime, timedelta
from typing import NamedTuple

from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.room import borrowed_bytes
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.scheduled.memory.cuda_errors import OutOfMemory
from vgpu_kubectl.explain.scheduled.memory.overruns import Container
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model import sizes
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.events import last_seen
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.messages.foreign import parse_message
from vgpu_kubectl.model.objects.containers import is_oom_kill
from vgpu_kubectl.model.snapshot import full_name
from vgpu_kubectl.output.lists import listed
from vgpu_state.objects import borrowing
from vgpu_state.usage import NEAR_LIMIT_PERCENT, DeviceUsage, NodeUsage

_KILLED = 137
_EVENT_DELAY = timedelta(seconds=90)  # dra-plugin can delay the update of an Event by a minute
_REPEATED = timedelta(seconds=borrowing.REPEAT_S) + _EVENT_DELAY
_SENTENCE_START = re.compile(r"(^|\. )([A-Z])")


class _Obstacle(NamedTuple):
    """What can have denied a borrower its memory. Each part is a clause."""

    cause: str
    facts: list[str]
    remedy: str


_Bound = tuple[int, _Obstacle]


def explain_stop(container: Container) -> list[Reason]:
    """Returns dra-plugin's reason and remedy, if it has killed the container's last run to take back a loan."""
    end, finished = container.termination, container.finished_at
    if end.get("exitCode") != _KILLED or is_oom_kill(end) or finished is None:
        return []
    messages = _message_between(container, borrowing.REASON_STOPPED, finished - _EVENT_DELAY, finished + _EVENT_DELAY)
    cause = Cause.RISK if container.runs_well else Cause.STOPPED_BORROWER
    return [Reason(cause, message, subject=container.name) for message in messages]


def explain_unavailable(container: Container) -> list[Explanation]:
    """Returns why the container's node does not lend to it. The Event outlasts its cause, so a current loan disproves it."""
    moment = container.last_ran_at or container.now
    messages = _message_between(container, borrowing.REASON_UNAVAILABLE, moment - _REPEATED, moment + _EVENT_DELAY)
    return [] if messages and any(map(_has_loan, container.parts)) else messages


def explain_denial(container: Container, error: OutOfMemory | None, happened: str) -> list[Part]:
    """Returns what denied a borrower memory, and the remedy. `happened` describes the error, or else its time at the limit.

    The list is empty if the advice for a fixed share applies: the container cannot borrow, or its share had room.
    """
    parts = [part for part in container.parts if part.memory_max_bytes]
    use = container.share.use if container.share else None
    if not parts or use is None or explain_unavailable(container):
        return []
    part = max(parts, key=lambda part: (part.at_memory_limit_s, part.memory_peak_bytes or 0))
    least_bytes, most_bytes = _needed_bytes(part, error)
    share_bytes, max_bytes = part.memory_limit_bytes or 0, part.memory_max_bytes or 0
    if most_bytes <= share_bytes:
        return []
    needed_bytes = most_bytes if error and error.denied_bytes and least_bytes == most_bytes else None
    (lower_bytes, lower), *higher = _read_bounds(container, part, use, needed_bytes)
    obstacles = [lower] * (most_bytes > lower_bytes) + [bound for bound_bytes, bound in higher if least_bytes > bound_bytes]
    is_certain = True
    if max(least_bytes, share_bytes + 1) <= lower_bytes:  # It may have fit.
        obstacles, is_certain = _with_neighbors(use, part, obstacles)
    need = f"it needed {format_quantity(needed_bytes)}, and " if needed_bytes else ""
    facts = [
        happened,
        (", and " if is_certain else ", or ").join(obstacle.cause for obstacle in obstacles),
        *([] if is_certain else ["its log does not show how much it needed in all"]),
        f"{need}its share is {format_quantity(share_bytes)} with a maximum of {format_quantity(max_bytes)}",
        *(clause for obstacle in obstacles for clause in obstacle.facts),
    ]
    settings = [Explanation(error.setting).after("or change the engine's settings: ")] if error and error.setting else []
    return [
        Explanation(*facts),
        Explanation(*(obstacle.remedy for obstacle in obstacles), *settings, markup(t"see {Link(borrowing.PAGE)}")),
    ]


def _message_between(container: Container, reason: str, start: datetime, end: datetime) -> list[Explanation]:
    """Returns the message of the container's newest Event with this reason that occurred in the period, as clauses."""
    subjects = f"Container {container.name} ", "A container "
    for event in (event for event in container.history.events if event.get("reason") == reason):
        first, last = map(datetime.fromisoformat, (event.get("firstTimestamp") or last_seen(event), last_seen(event)))
        if first <= end and start <= last and (message := event.get("message") or "").startswith(subjects):
            text = " ".join(message.replace("`", "'").split())  # Anyone in the namespace may write it, so it has no commands.
            return [parse_message(_SENTENCE_START.sub(lambda match: ("; " if match[1] else "") + match[2].lower(), text))]
    return []


def _has_loan(part: DeviceUsage) -> bool:
    """Returns whether the limit is above the share. A claim's status lacks the limit, so the usage has to show it there."""
    limit_bytes = part.memory_current_limit_bytes
    return limit_bytes > (part.memory_limit_bytes or 0) if limit_bytes else borrowed_bytes(part) > 0


def _needed_bytes(part: DeviceUsage, error: OutOfMemory | None) -> tuple[int, int]:
    """Returns the least and the most memory that the container can have needed in all."""
    peak_bytes, share_bytes = part.memory_peak_bytes or 0, part.memory_limit_bytes or 0
    if error and (most_bytes := error.needed_bytes(max(peak_bytes, share_bytes))):
        # Unless the log has the usage, the peak may be that of earlier work, such as a model that was unloaded since.
        return error.needed_bytes(0) or 0, most_bytes
    if part.at_memory_limit_s:
        above_limit = max(peak_bytes * 100 // NEAR_LIMIT_PERCENT, share_bytes) + 1
        return above_limit, above_limit
    return 0, (part.memory_max_bytes or 0) + 1


def _read_bounds(container: Container, part: DeviceUsage, use: NodeUsage, needed_bytes: int | None) -> list[_Bound]:
    """Returns the maximum, and what the other shares leave if that is known, the lower first."""
    size = f" to {format_quantity(sizes.fitting_memory_bytes(needed_bytes))}" if needed_bytes else ""
    remedy = f"raise {MAX_MEMORY}{size} in its manifest, which recreates the pod"
    bounds = [(part.memory_max_bytes or 0, _Obstacle("its maximum is too low", [], remedy))]
    pod, facts = container.pod, Facts(container.api, container.pod["metadata"]["namespace"])
    if room := facts.room(pod["spec"]["nodeName"], gpu_number(part.device) or 0, use):
        room_bytes = (part.memory_limit_bytes or 0) + room.free.memory_bytes
        left = f"the shares of GPU {room.gpu} leave it at most {format_quantity(room_bytes)}"
        clauses = [left, *room.describe(full_name(pod))[1:]]
        remedy = "use less, or have another pod on the GPU request a smaller share"
        bounds.append((room_bytes, _Obstacle("shares have reserved the rest of its GPU", clauses, remedy)))
    return sorted(bounds, key=lambda bound: bound[0])


def _with_neighbors(use: NodeUsage, part: DeviceUsage, exceeded: list[_Obstacle]) -> tuple[list[_Obstacle], bool]:
    """Returns the obstacles of a need that may have fit, and whether they are certain. A neighbor's current loan decides.

    Only a neighbor whose peak is above its share is blamed, even if it has exited. A claim's status shows no other namespace.
    """
    gpu = f"GPU {gpu_number(part.device)}"
    others = [
        (f"{usage.namespace}/{usage.pod}", other)
        for usage in (*use.containers, *use.exited)
        for other in usage.parts
        if other is not part and other.device == part.device and _has_borrowed(other)
    ]
    if not others:
        is_hidden = part.age_s is not None
        unlent = _explain_unlent(part, "you cannot see whether a pod of another namespace had borrowed it" if is_hidden else "")
        return ([unlent, *exceeded], not exceeded) if is_hidden else (exceeded or [unlent], True)
    current = [f"{name} {format_quantity(borrowed_bytes(other))}" for name, other in others if borrowed_bytes(other)]
    names = list(dict.fromkeys(name for name, _ in others))
    fact = f"loans on {gpu} now: {listed(current)}" if current else f"earlier loans on {gpu}: {listed(names)}"
    remedy = "retry when the other borrower is idle, and make each program free its memory after its work"
    neighbor = _Obstacle("another borrower had the memory", [fact], remedy)
    return ([neighbor], True) if current or not exceeded else ([neighbor, *exceeded], False)


def _explain_unlent(part: DeviceUsage, hidden: str) -> _Obstacle:
    """Returns the obstacle of a borrower beside which no other is known to have borrowed."""
    facts = [
        hidden or f"no other container has borrowed on GPU {gpu_number(part.device)}",
        "a node does not lend what other processes use, or a share has just released",
    ]
    if _has_borrowed(part) or _has_loan(part):
        return _Obstacle("its node had no memory to lend then", facts, "retry in a few minutes")
    facts.append("it has never had a loan, so borrowing may be off on its node")
    remedy = "retry in a few minutes, and ask the cluster's operator whether borrowing is enabled"
    return _Obstacle("its node had no memory to lend then", facts, remedy)


def _has_borrowed(part: DeviceUsage) -> bool:
    most_bytes = max(part.memory_peak_bytes or 0, part.memory_used_bytes or 0)
    return bool(part.memory_max_bytes) and most_bytes > (part.memory_limit_bytes or 0)
