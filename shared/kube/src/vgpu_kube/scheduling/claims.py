"""What the allocator needs of a ResourceClaim: its requests and constraints, or the devices that it holds. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from vgpu_kube.cel import matching
from vgpu_kube.requests.asked import Asked, Object
from vgpu_kube.scheduling.capacity import Amounts, consumption, read_amounts
from vgpu_kube.scheduling.devices import DeviceId, PoolDevice


class Constraint(NamedTuple):
    """The claim's constraint at `position`: a distinctAttribute, or else a matchAttribute."""

    position: int
    attribute: str
    is_distinct: bool


class DeviceUse(NamedTuple):
    """A device in use. `consumed` is empty for a device that is not shared."""

    device: DeviceId
    consumed: Amounts


@dataclass(frozen=True, eq=False, slots=True, kw_only=True)
class Request:
    """A request, or one of its alternatives. `selectors` begin with those of its class."""

    asked: Asked
    selectors: tuple[str, ...]
    capacity: Amounts
    tolerations: Sequence[Object]
    constraints: tuple[Constraint, ...]
    unsupported: tuple[str, ...]
    _results: dict[PoolDevice, matching.Result] = field(default_factory=dict)
    _consumed: dict[PoolDevice, Amounts | None] = field(default_factory=dict, init=False, repr=False)

    def evaluate(self, device: PoolDevice) -> matching.Result:
        if device not in self._results:
            self._results[device] = matching.evaluate(self.selectors, device.known)
        return self._results[device]

    def select(self, devices: Iterable[PoolDevice]) -> list[PoolDevice]:
        return [one for one in devices if self.evaluate(one) is True]

    def consumption(self, device: PoolDevice) -> Amounts | None:
        """What the request consumes of the device. None if the device does not match, or is too small."""
        if device not in self._consumed:
            self._consumed[device] = consumption(self.capacity, device.capacities) if self.evaluate(device) is True else None
        return self._consumed[device]


Claim = Sequence[Sequence[Request]]
"""The requests of a claim, each with its alternatives."""

_FIELDS = {"name", "deviceClassName", "selectors", "allocationMode", "count", "adminAccess", "tolerations", "capacity"}


def read_claim(spec: Object, requests: Sequence[Sequence[Asked]], class_selectors: Mapping[str, tuple[str, ...]]) -> Claim:
    """`requests` were read from the same spec. Fields of a request that the model does not know are in `unsupported`."""
    devices = spec.get("devices") or {}
    return [
        [
            Request(
                asked=asked,
                selectors=(*class_selectors.get(asked.device_class, ()), *asked.selectors),
                capacity=read_amounts((one.get("capacity") or {}).get("requests")),
                tolerations=one.get("tolerations") or (),
                constraints=tuple(_constraints(devices, asked.request)),
                unsupported=tuple(sorted(one.keys() - _FIELDS)),
            )
            for asked, one in zip(alternatives, document.get("firstAvailable") or [document.get("exactly")], strict=False)
        ]
        for alternatives, document in zip(requests, devices.get("requests") or (), strict=True)
    ]


def allocation_of(claim: Object) -> Object:
    """The claim's `status.allocation`. Empty until it is allocated."""
    return (claim.get("status") or {}).get("allocation") or {}


def read_allocations(claim: Object) -> Iterator[DeviceUse]:
    """What the claim takes from others. Admin access takes nothing."""
    for one in (allocation_of(claim).get("devices") or {}).get("results") or ():
        if not one.get("adminAccess"):
            yield DeviceUse(DeviceId(one["driver"], one["pool"], one["device"]), read_amounts(one.get("consumedCapacity")))


def _constraints(devices: Object, request: str) -> Iterator[Constraint]:
    for position, one in enumerate(devices.get("constraints") or ()):
        if not one.get("requests") or {request, request.partition("/")[0]} & set(one["requests"]):
            yield Constraint(position, one.get("distinctAttribute") or one.get("matchAttribute", ""), "distinctAttribute" in one)
