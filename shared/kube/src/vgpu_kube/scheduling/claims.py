"""What the allocator needs of a ResourceClaim: its requests and constraints, or the devices that it holds. Pure."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.cel import matching
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import RequestedDevices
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

    asked: RequestedDevices
    selectors: tuple[str, ...]
    capacity: Amounts
    tolerations: Sequence[Document]
    constraints: tuple[Constraint, ...]
    unsupported: tuple[str, ...]
    _results: dict[PoolDevice, matching.Result] = field(default_factory=dict)
    _consumed: dict[PoolDevice, Amounts | None] = field(default_factory=dict, init=False, repr=False)

    def evaluate(self, device: PoolDevice) -> matching.Result:
        if device not in self._results:
            self._results[device] = matching.evaluate(self.selectors, device.known)
        return self._results[device]

    def select(self, devices: Iterable[PoolDevice]) -> list[PoolDevice]:
        return [device for device in devices if self.evaluate(device) is True]

    def unknown_reason(self, devices: Iterable[PoolDevice]) -> str:
        """Returns why its selectors cannot be evaluated for one of the devices, or "". Such a device never counts as a match."""
        return next((result.reason for result in map(self.evaluate, devices) if isinstance(result, matching.Unknown)), "")

    def consumption(self, device: PoolDevice) -> Amounts | None:
        """What the request consumes of the device. None if the device does not match, or is too small."""
        if device not in self._consumed:
            self._consumed[device] = consumption(self.capacity, device.capacities) if self.evaluate(device) is True else None
        return self._consumed[device]


Claim = Sequence[Sequence[Request]]
"""The requests of a claim, each with its alternatives."""

_FIELDS = {"name", "deviceClassName", "selectors", "allocationMode", "count", "adminAccess", "tolerations", "capacity"}


def read_claim(
    spec: Document, requests: Sequence[Sequence[RequestedDevices]], class_selectors: Mapping[str, tuple[str, ...]]
) -> Claim:
    """Builds a claim from its spec and its parsed `requests`. Request fields that the model does not know go to `unsupported`."""
    devices = spec.get("devices") or {}
    return [
        [
            Request(
                asked=asked,
                selectors=(*class_selectors.get(asked.device_class, ()), *asked.selectors),
                capacity=read_amounts(fields.requested_capacity(written)),
                tolerations=written.get("tolerations") or (),
                constraints=tuple(_constraints(devices, asked.request)),
                unsupported=tuple(sorted(written.keys() - _FIELDS)),
            )
            for asked, written in zip(alternatives, document.get("firstAvailable") or [document.get("exactly")], strict=False)
        ]
        for alternatives, document in zip(requests, devices.get("requests") or (), strict=True)
    ]


def read_allocations(claim: Document) -> Iterator[DeviceUse]:
    """Yields the devices that the claim consumes. Admin access consumes nothing."""
    for result in fields.allocation_results(claim):
        if not result.get("adminAccess"):
            yield DeviceUse(
                DeviceId(result["driver"], result["pool"], result["device"]), read_amounts(fields.consumed_capacity(result))
            )


def _constraints(devices: Document, request: str) -> Iterator[Constraint]:
    for position, constraint in enumerate(devices.get("constraints") or ()):
        if not constraint.get("requests") or {request, request.partition("/")[0]} & set(constraint["requests"]):
            yield Constraint(
                position,
                constraint.get("distinctAttribute") or constraint.get("matchAttribute", ""),
                "distinctAttribute" in constraint,
            )
