"""The size of the devices that a request can get, which a budget is charged until the allocation. Pure."""

from collections.abc import Callable, Sequence
from functools import lru_cache, reduce

from vgpu_kube.budgets import Amount
from vgpu_kube.documents import Document
from vgpu_kube.mig import compute_percent
from vgpu_kube.requests.asked import Kind, RequestedDevices, selectors_of
from vgpu_kube.requests.hardware import DeviceModel, Hardware, Node
from vgpu_kube.requests.kinds import read_kinds
from vgpu_kube.requests.limits import WHOLE_PERCENT
from vgpu_kube.requests.other_kind import switched
from vgpu_kube.requests.placements import first_choices
from vgpu_kube.requests.topology import as_written


class Catalog:
    """Reads claims with the cluster's DeviceClasses and GPUs, in the interface `vgpu_kube.budgets.GpuSizes`.

    `unknown` is the size that counts while the cluster has had no such GPU.
    """

    def __init__(self, find_class: Callable[[str], Document | None], hardware: Hardware, unknown: Amount | None = None) -> None:
        self.find_class, self._hardware, self._unknown = find_class, hardware, unknown

    def read_requests(self, spec: Document) -> Sequence[Sequence[RequestedDevices]]:
        return read_kinds(as_written(spec), self.find_class, self._hardware.devices)

    def selectors(self, asked: RequestedDevices) -> tuple[str, ...]:
        """Returns the selectors of the request's class, followed by its own."""
        return (*selectors_of((self.find_class(asked.device_class) or {"spec": {}})["spec"]), *asked.selectors)

    def largest(self, asked: RequestedDevices) -> tuple[Amount, int]:
        size, count = largest_for(asked, self.selectors(asked), self._hardware)
        return (size, count) if count or self._unknown is None else (self._unknown, 1)

    def size(self, pool: str, device: str) -> Amount | None:
        model = self._hardware.device(pool, device)
        return None if model is None else size_of(model)


def largest(kind: Kind, selectors: tuple[str, ...], hardware: Hardware) -> tuple[Amount, int]:
    """The largest matching device, and the most matching devices of a node: 0 if no GPU is known.

    Selectors that match no GPU today may match a future one, so all GPUs count then, also those that are published only in the
    other kind.
    """
    nodes = frozenset(hardware.nodes)
    if (result := _largest(selectors, kind, nodes, hardware.pinned(selectors)))[1]:
        return result
    result = _largest_of_all(kind, nodes)
    # A future MIG device has no more than a whole GPU.
    return result if result[1] or kind is not Kind.MIG else _largest_of_all(Kind.WHOLE, nodes)


def may_overestimate(asked: RequestedDevices, selectors: tuple[str, ...], hardware: Hardware) -> bool:
    """Whether `largest` may count a device that a selector on a UUID or PCI address excludes, and that changes the charge."""
    if not hardware.ignores_part_of(selectors):
        return False
    candidates = (device for device in hardware.pinned(selectors) if asked.kind in (device.kind, Kind.UNKNOWN))
    return asked.count == 0 or len({size_of(device) for device in candidates if device.may_match(selectors)}) > 1


def has_fixed_size(asked: RequestedDevices) -> bool:
    """Whether the request is charged the same whichever GPU it gets."""
    return asked.kind is Kind.SHARE and asked.count > 0 and asked.memory is not None and asked.cores is not None


def size_of(device: DeviceModel) -> Amount:
    cores = min(device.cores_percent, WHOLE_PERCENT)
    if device.kind is Kind.MIG:
        cores = compute_percent(str(device.attributes.get("profile")), str(device.attributes.get("productName")))
    return Amount(memory_bytes=device.memory_bytes, cores_percent=cores)


def largest_for(asked: RequestedDevices, selectors: tuple[str, ...], hardware: Hardware) -> tuple[Amount, int]:
    """Works like `largest`, but for a pending request it counts only the MIG placements that the scheduler tries first."""
    most, max_per_node = largest(asked.kind, selectors, hardware)
    if asked.kind not in (Kind.MIG, Kind.UNKNOWN) or asked.is_allocated or not asked.count or not hardware.dynamic_nodes:
        return most, max_per_node
    nodes, among = frozenset(hardware.nodes), hardware.pinned(selectors)
    return _largest_first_choice(selectors, asked.kind, asked.memory_bytes or 0, nodes, among) or most, max_per_node


@lru_cache(maxsize=1024)
def _largest_first_choice(
    selectors: tuple[str, ...], kind: Kind, least_bytes: int, nodes: frozenset[Node], among: frozenset[DeviceModel]
) -> Amount | None:
    matching = {device for device in among if kind in (device.kind, Kind.UNKNOWN) and device.may_match(selectors)}
    sizes = {size_of(device) for node in nodes for device in first_choices(node & matching, selectors, least_bytes)}
    return reduce(Amount.or_more, sizes) if sizes else None


@lru_cache(maxsize=64)
def _largest_of_all(kind: Kind, nodes: frozenset[Node]) -> tuple[Amount, int]:
    possible = frozenset(node.union(device for _, device in switched(node, kind)) for node in nodes)
    return _largest((), kind, possible, frozenset().union(*possible))


@lru_cache(maxsize=1024)
def _largest(selectors: tuple[str, ...], kind: Kind, nodes: frozenset[Node], among: frozenset[DeviceModel]) -> tuple[Amount, int]:
    matching = {device for device in among if kind in (device.kind, Kind.UNKNOWN) and device.may_match(selectors)}
    return reduce(Amount.or_more, map(size_of, matching), Amount()), max((len(node & matching) for node in nodes), default=0)
