"""The requests of a pod in the order of the scheduler's search, and the devices of a node that each can get. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import lru_cache

from vgpu_kube.cel import matching
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.hardware import DeviceModel, Hardware, Node
from vgpu_kube.requests.placements import select
from vgpu_kube.scheduling.claims import Constraint, Request, read_claim
from vgpu_state import driver

PARENT_UUID = f"{driver.NAME}/parentUUID"
_OF_ONE_GPU = (PARENT_UUID, f"{driver.NAME}/minor", "resource.kubernetes.io/pciBusID")
_MOST_DEVICES = 32  # of one claim; the scheduler rejects more without a search


@dataclass(frozen=True, slots=True, kw_only=True)
class Binding:
    """A constraint of one of the pod's claims."""

    claim: str
    constraint: Constraint

    @property
    def is_same_gpu(self) -> bool:
        return self.constraint.attribute in _OF_ONE_GPU and not self.constraint.is_distinct


@dataclass(frozen=True, slots=True, kw_only=True)
class Option:
    """A request, or one of its alternatives. A `count` of 0 means all matching devices.

    `among` are the devices that its conditions on UUIDs allow. `is_exact` is False if `selectors` may not be all of its
    selectors. `is_foreign`: it may get devices that are not our GPUs.
    """

    count: int
    selectors: tuple[str, ...]
    capacity: tuple[tuple[str, Decimal], ...]
    among: frozenset[DeviceModel]
    bindings: frozenset[Binding]
    tolerations: str
    has_admin_access: bool
    is_exact: bool
    is_foreign: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """A request of a claim, which gets the first of its options that leads to a solution."""

    claim: str
    request: str
    options: tuple[Option, ...]


def read_steps(
    name: str,
    spec: Document,
    requests: Sequence[Sequence[RequestedDevices]],
    classes: Mapping[str, tuple[str, ...]],
    hardware: Hardware,
) -> tuple[Step, ...]:
    """Returns a step for each request of a claim.

    `spec` is a result of `reduced_spec`, and `requests` were read from it. `classes` has the selectors of each DeviceClass.
    A class that does not exist counts as that of another driver.
    """
    # The API server omits an empty list, so this is one that `reduced_spec` has emptied.
    alternatives = (
        alternative
        for entry in spec["devices"]["requests"]
        for alternative in entry.get("firstAvailable") or [entry.get("exactly") or {}]
    )
    is_exact = all(alternative.get("selectors") != [] for alternative in alternatives)

    def option(request: Request) -> Option:
        asked = request.asked
        is_gpu = asked.kind in (Kind.SHARE, Kind.WHOLE, Kind.MIG)
        may_be_gpu = is_gpu or (asked.kind is Kind.UNKNOWN and asked.device_class in classes)
        return Option(
            count=min(asked.count, _MOST_DEVICES),
            selectors=request.selectors,
            capacity=tuple(sorted(request.capacity.items())),
            among=hardware.pinned(request.selectors) if may_be_gpu else frozenset(),
            bindings=frozenset(Binding(claim=name, constraint=constraint) for constraint in request.constraints),
            tolerations=repr(request.tolerations) if request.tolerations else "",
            has_admin_access=asked.has_admin_access,
            is_exact=is_exact,
            is_foreign=not is_gpu,
        )

    return tuple(
        Step(claim=name, request=options[0].asked.request.partition("/")[0], options=tuple(map(option, options)))
        for options in read_claim(spec, requests, classes)
        if options
    )


@lru_cache(maxsize=1024)
def candidates(option: Option, node: Node) -> frozenset[DeviceModel]:
    """The devices that the option may get."""
    return frozenset(
        device for device in selected(option, node) if all(_has(device, name, amount) for name, amount in option.capacity)
    )


def selected(option: Option, node: Node) -> frozenset[DeviceModel]:
    """The devices that the option's selectors may match, of any capacity."""
    return select(node & option.among, option.selectors)


@lru_cache(maxsize=1024)
def certain_candidates(option: Option, node: Node) -> frozenset[DeviceModel]:
    """The candidates that the option does get if they are free."""
    is_exact = option.is_exact and not any("/" in name for name, _ in option.capacity)
    return frozenset(
        device for device in candidates(option, node) if is_exact and matching.matches(option.selectors, device.known)
    )


def placements(step: Step, node: Node) -> list[DeviceModel]:
    return [device for option in step.options for device in candidates(option, node) if device.is_placement]


def _has(device: DeviceModel, capacity: str, amount: Decimal) -> bool:
    domain, _, name = capacity.rpartition("/")
    total = device.known.fields["capacity"].get(domain or driver.NAME, {}).get(name)
    return total is not None and total >= amount
