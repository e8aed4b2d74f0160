"""Remembers the new nodes that a pod did not use, so that it gets no further one in their zones. Pure.

The autoscaler may remove that node at any moment, so an attempt is recorded at once. It is withdrawn if the node gets claims.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from vgpu_controller.placeholders.policy.demand import Demand
from vgpu_controller.placeholders.policy.fitting import Devices
from vgpu_controller.placeholders.policy.zone_rules import read_zone
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.requests.hardware import DeviceModel
from vgpu_kube.scheduling.capacity import amount
from vgpu_state.errors import MalformedInput

RETRY_HOURS = 6
EVERY_ZONE = ""
"""The zone of an attempt whose node had none, or that was stored without one."""

_SCHEMA = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """A node that was added while a pod waited. `is_misfit`: its GPUs can never serve the pod, so the attempt does not expire.

    `cause` says why they cannot, or is empty.
    """

    node: str
    since: datetime
    is_misfit: bool
    cause: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class NewNode:
    """A recently added node that admits the pods in question. `is_used`: it has had a claim.

    `idle` are its devices for the allocator. Without them, `devices` show only whether each request fits alone.
    """

    document: Document
    created: datetime
    devices: Collection[DeviceModel]
    is_used: bool
    idle: Devices | None
    gpu_count: int  # 0 until it has published them

    @property
    def name(self) -> str:
        return str(self.document["metadata"]["name"])


def plan_attempts(
    demand: Demand, earlier: Mapping[str, Attempt], nodes: Sequence[NewNode], now: datetime
) -> Iterator[tuple[str, Attempt]]:
    """Yields the pod's attempt in each zone that has one. `earlier` are by zone too."""
    for zone in sorted({*earlier, *(read_zone(node.document) for node in nodes)}):
        last = earlier.get(zone)
        there = (node for node in nodes if read_zone(node.document) == zone or (last and last.node == node.name))
        if attempt := plan_attempt(demand, last, there, now):
            yield zone, attempt


def plan_attempt(demand: Demand, earlier: Attempt | None, nodes: Iterable[NewNode], now: datetime) -> Attempt | None:
    """Returns what keeps the pod from getting another node, if anything does."""
    attempts = []
    for node in nodes:
        attempt = _assess(demand, node, now)
        if earlier and earlier.node == node.name and node.devices:
            earlier = attempt and replace(attempt, since=earlier.since)
        attempts.append(attempt)
    if earlier and not earlier.is_misfit and now - earlier.since >= timedelta(hours=RETRY_HOURS):
        earlier = None
    return max(filter(None, (earlier, *attempts)), key=lambda attempt: attempt.is_misfit, default=None)


def group_attempts(attempts: Mapping[str, Attempt]) -> dict[str, dict[str, Attempt]]:
    """Returns the attempts by their pod's UID and their zone. Their keys are UID/ZONE, or only the UID for every zone."""
    by_pod: defaultdict[str, dict[str, Attempt]] = defaultdict(dict)
    for key, attempt in attempts.items():
        uid, _, zone = key.partition("/")
        by_pod[uid][zone] = attempt
    return by_pod


def flatten_attempts(by_pod: Mapping[str, Mapping[str, Attempt]]) -> dict[str, Attempt]:
    """Reverses `group_attempts`."""
    return {f"{uid}/{zone}" if zone else uid: attempt for uid, by_zone in by_pod.items() for zone, attempt in by_zone.items()}


def encode_attempts(attempts: Mapping[str, Attempt]) -> str:
    """Returns the attempts as JSON: by their keys, the node, the time and whether it is a misfit. Causes have their own map."""
    pods = {uid: [attempt.node, attempt.since.isoformat(), attempt.is_misfit] for uid, attempt in attempts.items()}
    causes = {uid: attempt.cause for uid, attempt in attempts.items() if attempt.cause}
    return json.dumps({"schema": _SCHEMA, "pods": pods} | ({"causes": causes} if causes else {}))


def decode_attempts(text: str) -> dict[str, Attempt]:
    """Reads what `encode_attempts` wrote.

    Raises:
        MalformedInput: the text is anything else.
    """
    try:
        stored = json.loads(text)
        if stored["schema"] != _SCHEMA:
            raise MalformedInput(f"the stored attempts are malformed: they do not have the schema {_SCHEMA}")
        causes = stored.get("causes", {})
        return {
            uid: Attempt(
                node=str(node),
                since=datetime.fromisoformat(since).astimezone(),
                is_misfit=bool(is_misfit),
                cause=str(causes.get(uid, "")),
            )
            for uid, (node, since, is_misfit) in stored["pods"].items()
        }
    except (ValueError, TypeError, KeyError, AttributeError) as exc:
        raise MalformedInput(f"the stored attempts are malformed: {exc}") from exc


def _assess(demand: Demand, node: NewNode, now: datetime) -> Attempt | None:
    pod, allocatable = demand.pod, fields.mapping(node.document, "status", "allocatable")
    has_room = pod.cpus <= amount(allocatable.get("cpu", 0)) and pod.memory_bytes <= amount(allocatable.get("memory", 0))
    if node.created < pod.created or not has_room:  # the pod's placeholder has not caused it
        return None
    if cause := _explain_misfit(demand, node):
        return Attempt(node=node.name, since=now, is_misfit=True, cause=cause)
    return None if node.is_used else Attempt(node=node.name, since=now, is_misfit=False)


def _explain_misfit(demand: Demand, node: NewNode) -> str | None:
    if not node.devices:
        return None
    if node.idle is not None:
        return demand.claims.explain_misfit(node.idle)
    return next((f"{need.asked.who} matches none" for need in demand.needs if not any(map(need.fits, node.devices))), None)
