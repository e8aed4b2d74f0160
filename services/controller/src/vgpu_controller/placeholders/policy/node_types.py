"""Remembers the GPUs of each instance type that Karpenter has launched, also after its last node has gone. Pure."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cached_property
from typing import NamedTuple

from vgpu_controller.placeholders.policy.fitting import Devices, gpu_of, read_idle
from vgpu_kube import fields
from vgpu_kube.budgets import Amount
from vgpu_kube.documents import Document
from vgpu_kube.requests.limits import WHOLE_PERCENT
from vgpu_state.errors import MalformedInput

POOL_LABEL, TYPE_LABEL = "karpenter.sh/nodepool", "node.kubernetes.io/instance-type"

_SCHEMA = 1
_VALID = timedelta(days=7)  # an excluded type gets no node, so nothing else would show that its pool has changed
_RENEWAL = timedelta(days=1)  # so that a running pool causes few writes
_MAX_STORED_BYTES = 512 * 1024  # half of a ConfigMap


class TypeName(NamedTuple):
    """An instance type in a NodePool. Another pool can configure the same GPUs differently."""

    pool: str
    instance_type: str


@dataclass(frozen=True, kw_only=True)
class NodeType:
    """The GPUs that a new node of an instance type will publish, such as one H100 for p5.4xlarge.

    Attributes:
        gpus: The devices of the type's newest node, as `describe_idle` returns them.
        created: When that node was created.
        learned: When the type was first seen with these GPUs.
        seen: When it was last seen with them.
    """

    gpus: str
    created: datetime
    learned: datetime
    seen: datetime

    @property
    def devices(self) -> Devices:
        return read_idle(self.gpus)

    @cached_property
    def gpu_count(self) -> int:
        return len(set(map(gpu_of, self.devices)))

    @cached_property
    def gpu_size(self) -> Amount:
        """The largest capacities of its devices."""
        memory, cores = (
            [int(device.capacities[name].total) for device in self.devices if name in device.capacities]
            for name in ("memory", "cores")
        )
        return Amount(memory_bytes=max(memory, default=0), cores_percent=max(cores, default=WHOLE_PERCENT))

    def is_valid_at(self, moment: datetime) -> bool:
        return moment - self.seen < _VALID


def read_type_name(node: Document) -> TypeName | None:
    """Returns the node's type, or None if Karpenter has not launched it."""
    labels = fields.labels(node)
    return TypeName(labels[POOL_LABEL], labels[TYPE_LABEL]) if labels.get(POOL_LABEL) and labels.get(TYPE_LABEL) else None


def plan_type(known: NodeType | None, *, gpus: str, created: datetime, now: datetime) -> NodeType:
    """Returns what is known of a type whose newest running node was `created` then, and publishes `gpus`."""
    current = NodeType(gpus=gpus, created=created, learned=now, seen=now)
    if known is None or not known.is_valid_at(now):
        return current
    # A node with fewer GPUs has lost one, which says nothing about the next node.
    if gpus != known.gpus and created >= known.created and current.gpu_count >= known.gpu_count:
        return current
    return replace(known, seen=now) if now - known.seen >= _RENEWAL else known


def encode_types(types: Mapping[TypeName, NodeType]) -> str:
    """Returns the types as JSON. If they are too many for a ConfigMap, it omits those that have not run for longest."""
    entries, size_bytes = [], 0
    for name, known in sorted(types.items(), key=lambda item: (item[1].seen, item[0]), reverse=True):
        size_bytes += len(known.gpus)
        if size_bytes > _MAX_STORED_BYTES:
            break
        times = {"created": known.created.isoformat(), "learned": known.learned.isoformat(), "seen": known.seen.isoformat()}
        entries.append({"pool": name.pool, "instanceType": name.instance_type, **times, "gpus": json.loads(known.gpus)})
    return json.dumps({"schema": _SCHEMA, "types": entries})


def decode_types(text: str) -> dict[TypeName, NodeType]:
    """Reads what `encode_types` wrote.

    Raises:
        MalformedInput: the text is anything else.
    """
    try:
        stored = json.loads(text)
        if stored["schema"] != _SCHEMA:
            raise MalformedInput(f"the stored instance types are malformed: they do not have the schema {_SCHEMA}")
        return {TypeName(str(entry["pool"]), str(entry["instanceType"])): _decode_type(entry) for entry in stored["types"]}
    except (ValueError, TypeError, KeyError, AttributeError) as exc:
        raise MalformedInput(f"the stored instance types are malformed: {exc}") from exc


def _decode_type(entry: Document) -> NodeType:
    created, learned, seen = (datetime.fromisoformat(entry[name]).astimezone() for name in ("created", "learned", "seen"))
    gpus = json.dumps(entry["gpus"], sort_keys=True)
    read_idle(gpus)  # fails here, and not in each later pass
    return NodeType(gpus=gpus, created=created, learned=learned, seen=seen)
