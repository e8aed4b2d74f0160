"""Parses a claim's device requests: the kind of device, the count, and the capacity of each. Pure.

Source: resource.k8s.io/v1, ResourceClaim.spec.devices.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from decimal import ROUND_CEILING, Decimal
from enum import StrEnum

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.quantity import format_size, parse_exactly, round_up_to_mib
from vgpu_state import driver
from vgpu_state.errors import MalformedInput

CAPACITIES = ("cores", "memory")


class Kind(StrEnum):
    """What a request gets. OTHER is a device of another driver. UNKNOWN means that only the allocation will show it."""

    SHARE = "vgpu"
    WHOLE = "gpu"
    MIG = "mig"
    HOTPLUG = "hotplug"  # permits attaching GPUs later, and consumes nothing
    ADMIN = "admin"  # admin access to all GPUs of a node, which consumes nothing
    OTHER = "other"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestedDevices:
    """A request for `count` devices with these capacities. A capacity of None means the whole GPU.

    A `count` of 0 means all GPUs of a node. `request` is the request's name, or `main/sub` for an alternative. `unknown` are
    capacities that no GPU has. `selectors` are those of the request, without those of its class. `is_distinct` means that the
    devices must be on different GPUs.
    """

    request: str
    device_class: str
    kind: Kind
    count: int = 1
    memory: Decimal | None = None
    cores: Decimal | None = None
    unknown: tuple[str, ...] = ()
    spellings: tuple[str, ...] = field(default=(), compare=False)  # the capacities' names as written
    selectors: tuple[str, ...] = ()
    is_distinct: bool = False
    has_admin_access: bool = False
    is_allocated: bool = False  # it has its devices, but their size is not known
    container: str | None = None  # the container whose short form it serves, if the reader knows the pod
    subject: str = ""  # replaces `who`, if the message follows another that names the container

    @property
    def who(self) -> str:
        """How a message names the request. The author of the short form has never seen the request's name."""
        return self.subject or (f"request {self.request}" if self.container is None else f"container {self.container}")

    @property
    def memory_bytes(self) -> int | None:
        return _rounded_up(self.memory)

    @property
    def cores_percent(self) -> int | None:
        return _rounded_up(self.cores)

    @property
    def shown_memory(self) -> str:
        """The memory that one requested device consumes, such as "8Gi"."""
        return "all memory" if self.memory_bytes is None else format_size(round_up_to_mib(self.memory_bytes))

    @property
    def words(self) -> str:
        """A description of one requested device, such as "8Gi and 30 % of the compute of a GPU"."""
        if self.kind is Kind.WHOLE:
            return "a whole GPU"
        cores = "all of the compute" if self.cores_percent is None else f"{self.cores_percent} % of the compute"
        return f"{self.shown_memory} and {cores} of a GPU"


def read_requests(spec: Document, kind_of: Callable[[Document], Kind]) -> tuple[tuple[RequestedDevices, ...], ...]:
    """Returns the requests in a claim's spec, each as a tuple of its alternatives.

    `kind_of` classifies each alternative, an object with `deviceClassName` and `selectors`.
    """
    devices = spec.get("devices") or {}
    distinct = {
        name
        for constraint in devices.get("constraints") or ()
        if constraint.get("distinctAttribute")
        for name in constraint.get("requests") or ("",)
    }
    return tuple(tuple(_alternatives(request, kind_of, distinct)) for request in devices.get("requests") or ())


def common_kind(alternatives: Iterable[RequestedDevices]) -> Kind:
    """Returns the kind that all alternatives of a request have, or UNKNOWN if they differ."""
    kinds = {asked.kind for asked in alternatives}
    return kinds.pop() if len(kinds) == 1 else Kind.UNKNOWN


def selectors_of(document: Document) -> tuple[str, ...]:
    """The CEL expressions of a request, of an alternative, or of the spec of a device class."""
    return tuple(fields.mapping(selector, "cel").get("expression", "") for selector in document.get("selectors") or ())


def _alternatives(request: Document, kind_of: Callable[[Document], Kind], distinct: set[str]) -> Iterator[RequestedDevices]:
    name = request["name"]
    is_distinct = not distinct.isdisjoint(("", name))
    if "exactly" in request:
        yield _asked(request["exactly"], name, kind_of, is_distinct=is_distinct)
    for alternative in request.get("firstAvailable") or ():
        yield _asked(alternative, f"{name}/{alternative['name']}", kind_of, is_distinct=is_distinct)


def _asked(alternative: Document, name: str, kind_of: Callable[[Document], Kind], *, is_distinct: bool) -> RequestedDevices:
    wanted = fields.requested_capacity(alternative)
    if alternative.get("deviceClassName") == driver.MEMORY_ONLY_CLASS:
        wanted = {"cores": driver.MEMORY_ONLY_CORES, **wanted}
    return RequestedDevices(
        request=name,
        device_class=alternative.get("deviceClassName", ""),
        kind=kind_of(alternative),
        count=0 if alternative.get("allocationMode") == "All" else alternative.get("count") or 1,
        memory=_amount(wanted, "memory"),
        cores=_amount(wanted, "cores"),
        unknown=tuple(capacity for capacity in wanted if capacity not in CAPACITIES),
        spellings=tuple(fields.mapping(alternative, "capacity", "requests")),
        selectors=selectors_of(alternative),
        is_distinct=is_distinct,
        has_admin_access=bool(alternative.get("adminAccess")),
    )


def _amount(wanted: Document, capacity: str) -> Decimal | None:
    """Returns the requested capacity, or None if it is omitted. A malformed one, which the API server does not store, is 0."""
    if capacity not in wanted:
        return None
    try:
        return parse_exactly(str(wanted[capacity]), field=capacity)
    except MalformedInput:
        return Decimal(0)


def _rounded_up(amount: Decimal | None) -> int | None:
    return None if amount is None else int(amount.to_integral_value(rounding=ROUND_CEILING))
