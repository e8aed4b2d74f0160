"""Computes the writes that turn the stored ResourceSlices into the desired ones. Pure.

A pool is made of the node's slices with the highest generation. Each slice says how many there are, and the scheduler uses the
pool only when all of them exist.

Source: k8s.io/dynamic-resource-allocation, resourceslice/resourceslicecontroller.go.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from vgpu_dra.slices.policy.slice_documents import (
    GROUP_VERSION,
    KIND,
    CreateSlice,
    DeleteSlice,
    Document,
    ReplaceSlice,
    StoredSlice,
    Write,
    differences,
    with_times_of,
)
from vgpu_kube import fields
from vgpu_state import driver
from vgpu_state.ids import NodeName
from vgpu_state.objects import backup

# The API allows 128 devices in a slice, but only 64 when one of them has a taint or consumes counters.
DEVICES_PER_SLICE = 64
COUNTER_SETS_PER_SLICE = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class PoolOwner:
    """The node that owns the pool: Kubernetes deletes the slices with the Node object."""

    node: NodeName
    node_uid: str

    @property
    def references(self) -> list[Document]:
        return [{"apiVersion": "v1", "kind": "Node", "name": self.node, "uid": self.node_uid, "controller": True}]


@dataclass(frozen=True, slots=True, kw_only=True)
class PoolPlan:
    """The writes in order, and the pool's generation after them. There are no writes if the pool is up to date."""

    generation: int
    writes: tuple[Write, ...]


def contents(gpus: Sequence[Sequence[Document]], counter_sets: Sequence[Document] = ()) -> tuple[Document, ...]:
    """The content of each slice of the pool: first the counter sets, then the devices.

    Each GPU has slices of its own. So a change of one GPU changes one slice, and the pool keeps its generation. A GPU without
    devices has an empty slice, so that the slices of the other GPUs keep their places. A node without GPUs has one empty slice,
    which shows that the driver runs.
    """
    counter_slices = [{"sharedCounters": list(chunk)} for chunk in _chunks(counter_sets, COUNTER_SETS_PER_SLICE)]
    devices = [{"devices": list(chunk)} for group in gpus or [()] for chunk in _chunks(group, DEVICES_PER_SLICE) or [()]]
    return (*counter_slices, *devices)


def plan_pool(wishes: Sequence[Document], *, stored: Iterable[StoredSlice], owner: PoolOwner) -> PoolPlan:
    """Returns the fewest writes after which the pool's slices have the desired contents `wishes`, in this order.

    The generation stays the same if no slice is missing and at most one differs, because a single write is atomic. Otherwise it
    is incremented, and every slice is written. Slices of another pool, duplicates and those with another name are deleted. The
    slices are written in order, so that the pool is not complete before the counter sets exist.
    """
    kept, obsolete = _match(tuple(stored), names=[generate_name(i, owner.node) for i in range(len(wishes))], pool=owner.node)
    newest = max(
        (stored_slice.generation for stored_slice in (*kept.values(), *obsolete) if stored_slice.pool == owner.node), default=0
    )
    generation = max(newest, 1)
    specs = _specs(wishes, owner=owner, generation=generation)
    changed = [i for i, stored_slice in kept.items() if _differs(specs[i], stored_slice, owner)]
    if newest and (len(kept) < len(wishes) or len(changed) > 1):
        generation += 1
        specs = _specs(wishes, owner=owner, generation=generation)
        changed = list(kept)
    missing = [i for i in range(len(wishes)) if i not in kept]
    return PoolPlan(
        generation=generation,
        writes=(
            *(DeleteSlice(stored=stored_slice) for stored_slice in obsolete),
            *(
                ReplaceSlice(stored=kept[i], document=_replaced(kept[i], spec=specs[i], owner=owner))
                if i in kept
                else CreateSlice(document=_created(i, spec=specs[i], owner=owner))
                for i in sorted({*changed, *missing})
            ),
        ),
    )


def content(spec: Document) -> Document:
    """The content of a slice's spec: everything but the driver, the node and the place in the pool."""
    return {field: value for field, value in spec.items() if field not in ("driver", "nodeName", "pool")}


def generate_name(index: int, node: NodeName) -> str:
    """Returns a slice's `generateName`. The index is first, because the scheduler sorts by name and long names are truncated."""
    return f"{index:05x}-{driver.NAME}-{node}-"


def _chunks(items: Sequence[Document], size: int) -> list[Sequence[Document]]:
    return [items[i : i + size] for i in range(0, len(items), size)]


def _match(
    stored: Sequence[StoredSlice], *, names: Sequence[str], pool: NodeName
) -> tuple[dict[int, StoredSlice], list[StoredSlice]]:
    """The slice to keep at each index, and the slices to delete. Of several the newest generation is kept."""
    kept: dict[int, StoredSlice] = {}
    obsolete: list[StoredSlice] = []
    alive = [stored_slice for stored_slice in stored if "deletionTimestamp" not in stored_slice.document["metadata"]]
    for candidate in sorted(alive, key=lambda stored_slice: (-stored_slice.generation, stored_slice.name)):
        index = names.index(candidate.generate_name) if candidate.generate_name in names else None
        if index is None or index in kept or candidate.pool != pool:
            obsolete.append(candidate)
        else:
            kept[index] = candidate
    return dict(sorted(kept.items())), obsolete


def _specs(wishes: Sequence[Document], *, owner: PoolOwner, generation: int) -> list[Document]:
    pool = {"name": owner.node, "generation": generation, "resourceSliceCount": len(wishes)}
    return [{"driver": driver.NAME, "nodeName": owner.node, "pool": pool, **desired} for desired in wishes]


def _differs(spec: Document, stored: StoredSlice, owner: PoolOwner) -> bool:
    return bool(differences(spec, stored.spec)) or owner.node_uid not in stored.owner_uids


def _replaced(stored: StoredSlice, *, spec: Document, owner: PoolOwner) -> Document:
    labels = {**fields.labels(stored.document), **backup.EXCLUDED}
    metadata: Mapping[str, object] = {**stored.document["metadata"], "labels": labels, "ownerReferences": owner.references}
    return {**stored.document, "metadata": metadata, "spec": with_times_of(spec, stored.spec)}


def _created(index: int, *, spec: Document, owner: PoolOwner) -> Document:
    return {
        "apiVersion": GROUP_VERSION,
        "kind": KIND,
        "metadata": {
            "generateName": generate_name(index, owner.node),
            "labels": {**backup.EXCLUDED},
            "ownerReferences": owner.references,
        },
        "spec": spec,
    }
