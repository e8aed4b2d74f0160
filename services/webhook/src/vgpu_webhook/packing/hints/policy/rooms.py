"""What is free on a node, and on which node a pod wastes least. Pure.

A hint prefers the GPU that a share fills best, even on a nearly empty node, which then stays in use.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import filterfalse
from operator import attrgetter
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.requests.asked import Kind
from vgpu_kube.scheduling.allocator import Undecided, Usage, allocate_uses
from vgpu_kube.scheduling.capacity import ZERO, Amounts
from vgpu_kube.scheduling.claims import Claim, DeviceUse, Request
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kube.scheduling.nodes import avoids, obstacle, selects_labels, untolerated
from vgpu_webhook.admission import Document

# These bound the time for which planning blocks admission reviews.
_MAX_SEARCHES, _MAX_CANDIDATES, _MAX_DEVICES = 64, 32, 2


class Arrival(NamedTuple):
    """Orders waiting pods by age. `created` has whole seconds, and `number` is the order in which the watch reported them."""

    created: str = ""
    number: int = -1


class _Gpu(NamedTuple):
    """What is left of a GPU. `free` is a fraction, and `capacity` is what a share can get."""

    free: float
    capacity: Mapping[str, int]


@dataclass(frozen=True, eq=False, kw_only=True)
class NodeCapacity:
    """A node at one moment. `free` is what is left of `allocatable`. `repels` are the anti-affinities of its pods.

    `uses` and `free` include the node's hints. `last_hinted` is the youngest pod with one.
    `known_gpus` saves calculating `gpus` again for the same `devices` and `uses`.
    """

    name: str
    node: Document
    devices: Sequence[PoolDevice]
    uses: tuple[DeviceUse, ...]
    allocatable: Amounts
    free: Amounts
    repels: tuple[Document, ...]
    last_hinted: Arrival = field(default_factory=Arrival)
    known_gpus: Mapping[object, _Gpu] | None = None

    @cached_property
    def gpus(self) -> Mapping[object, _Gpu]:
        """What is left of each GPU, by UUID. A GPU can be published both for shares and whole."""
        if self.known_gpus is not None:
            return self.known_gpus
        usage, gpus = Usage(self.uses), dict[object, _Gpu]()
        for device in sorted(self.devices, key=lambda device: device.is_shared):
            if device.is_shared:
                capacity = {name: usage.available(device, name) for name in device.capacities}
                free = min(
                    (capacity[name] / float(published.total) for name, published in device.capacities.items() if published.total),
                    default=0,
                )
            else:
                capacity, free = {}, usage.has_counters(device) and not usage.consumed[device.id]
            gpus[device.known.attribute("uuid")] = _Gpu(0 if untolerated(device.taints, ()) else float(free), capacity)
        return gpus

    @cached_property
    def free_gpus(self) -> float:
        return round(sum(gpu.free for gpu in self.gpus.values()), 6)

    @cached_property
    def order(self) -> tuple[bool, float, str]:
        """Sorts the nodes in use before the empty ones, and each kind by its free GPUs."""
        return not self.uses, self.free_gpus, self.name

    def has_room(self, requests: Amounts) -> bool:
        """Whether enough is free of each resource that the node has."""
        return all(amount <= self.free[name] for name, amount in requests.items() if self.allocatable.get(name))

    def admits(self, requests: Amounts, placement: Document) -> bool:
        """Whether the pod fits apart from its GPUs, and no preference is against this node."""
        return (
            all(amount <= self.free.get(name, ZERO) for name, amount in requests.items())
            and obstacle(placement, self.node) is None
            and not avoids(placement, self.node)
            and not any(selects_labels(selector, placement["labels"]) for selector in self.repels)
        )

    def after(self, requests: Amounts, uses: Iterable[DeviceUse] = ()) -> NodeCapacity:
        free = {name: amount - requests.get(name, ZERO) for name, amount in self.free.items()}
        return replace(self, uses=(*self.uses, *uses), free=free, known_gpus=None)

    def with_hint(self, requests: Amounts, uses: Iterable[DeviceUse], arrival: Arrival) -> NodeCapacity:
        return replace(self.after(requests, uses), last_hinted=max(self.last_hinted, arrival))


@dataclass(frozen=True)
class _Search:
    """What some claims would use of a node's GPUs. None if they do not fit."""

    room: NodeCapacity
    uses: list[DeviceUse] | None

    @cached_property
    def after(self) -> NodeCapacity:
        """The node with the claims allocated. Only its GPUs are current, because searches are reused."""
        return self.room.after({}, self.uses or ())


class DeviceDemand:
    """The unallocated claims of a pod. It remembers its result for each node, so equal pods should share one."""

    def __init__(self, claims: Sequence[Claim]) -> None:
        self._claims = claims
        self._requests = [request for claim in claims for request, *_ in claim]
        self._too_full: set[NodeCapacity] = set()
        self._searches: dict[tuple[str, int], _Search] = {}  # by a node's name, and its number of allocations

    @property
    def is_supported(self) -> bool:
        """Whether it has only shares or whole GPUs, and a short search. Alternatives are preferences, which a hint would skip."""
        counts = [request.asked.count for request in self._requests]
        is_short = len(counts) == 1 or sum(counts) <= _MAX_DEVICES
        return (
            is_short
            and all(self._claims)
            and all(len(options) == 1 and _is_plain(options[0]) for claim in self._claims for options in claim)
        )

    def allocate(self, room: NodeCapacity) -> list[DeviceUse] | None:
        """What the scheduler would allocate. None if the claims do not fit, or if that cannot be predicted."""
        return (self._known_search(room) or self._search(room)).uses

    def choose(
        self,
        rooms: Iterable[NodeCapacity],
        requests: Amounts,
        placement: Document,
        is_allowed: Callable[[NodeCapacity], bool],
    ) -> NodeCapacity | None:
        """Of the fullest allowed nodes on which the pod fits, the one where it wastes least. An empty node is the last resort."""
        candidates: list[tuple[float, float, int, NodeCapacity]] = []
        searches = 0
        for room in sorted(filterfalse(self._too_full.__contains__, rooms), key=attrgetter("order")):
            if searches == _MAX_SEARCHES or len(candidates) == _MAX_CANDIDATES or (candidates and not room.uses):
                break
            search = self._known_search(room)
            if search is None and not self._may_fit(room):
                self._too_full.add(room)
                continue
            if not (room.admits(requests, placement) and is_allowed(room)):
                continue
            if search is None:
                searches += 1
                search = self._search(room)
            if search.uses is None:
                self._too_full.add(room)
                continue
            candidates.append((_waste(room, search.after, requests), search.after.free_gpus, len(candidates), room))
        return min(candidates)[-1] if candidates else None

    def _known_search(self, room: NodeCapacity) -> _Search | None:
        """Returns an earlier search of the same GPUs with the same allocations.

        Each change of a node validates all its hints again. In a burst, they pass through the same states of its GPUs each time.
        """
        known = self._searches.get((room.name, len(room.uses)))
        return known if known and known.room.devices is room.devices and known.room.uses == room.uses else None

    def _search(self, room: NodeCapacity) -> _Search:
        uses = None
        with suppress(Undecided):
            uses = allocate_uses(self._claims, room.devices, room.uses)
        search = self._searches[room.name, len(room.uses)] = _Search(room, uses)
        return search

    def _may_fit(self, room: NodeCapacity) -> bool:
        """Whether the claims may fit. This is far faster than a search, and rejects most full nodes."""
        return all(
            sum(_may_serve(gpu, request) for gpu in room.gpus.values()) >= request.asked.count for request in self._requests
        )


def has_alternatives(spec: Document) -> bool:
    """Whether the scheduler ranks nodes by this claim's alternatives, including those that packing has added."""
    return any(len(request.get("firstAvailable") or ()) > 1 for request in fields.sequence(spec, "devices", "requests"))


def _is_plain(request: Request) -> bool:
    asked = request.asked
    return asked.kind in (Kind.SHARE, Kind.WHOLE) and asked.count > 0 and not (asked.has_admin_access or request.unsupported)


def _may_serve(gpu: _Gpu, request: Request) -> bool:
    if request.asked.kind is Kind.WHOLE:
        return gpu.free == 1
    return bool(gpu.capacity) and all(amount <= gpu.capacity.get(name, 0) for name, amount in request.capacity.items())


def _waste(room: NodeCapacity, after: NodeCapacity, requests: Amounts) -> float:
    """Returns the waste in GPUs: what the pod leaves free on its GPUs, plus those that it leaves without CPU or memory."""
    left = sum(gpu.free for uuid, gpu in after.gpus.items() if gpu != room.gpus[uuid])
    return round(left + _stranded(room, after.free_gpus, requests) - _stranded(room, room.free_gpus, {}), 6)


def _stranded(room: NodeCapacity, free_gpus: float, requests: Amounts) -> float:
    """The free GPUs for which the node no longer has their proportion of its CPU and memory."""
    names = (name for name in ("cpu", "memory") if room.allocatable.get(name))
    fraction = min((float((room.free[name] - requests.get(name, ZERO)) / room.allocatable[name]) for name in names), default=1)
    return max(free_gpus - len(room.gpus) * fraction, 0)
