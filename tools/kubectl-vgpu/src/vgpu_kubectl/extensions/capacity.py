"""What the target's node supports and has free, and the messages about a full GPU."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import astuple, dataclass

from vgpu_kube.cel.matching import evaluate
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.allocator import Usage
from vgpu_kube.scheduling.claims import DeviceUse, read_allocations
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kubectl.extensions.obstacles import Obstacle, least, unavoidable
from vgpu_kubectl.extensions.target import Share, inherited_request
from vgpu_kubectl.markup import join, markup
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.requests import DeviceClassIndex
from vgpu_kubectl.model.sizes import MINIMUM, RequestedTotals, Size
from vgpu_kubectl.output.cores_ratio import advise_ratio
from vgpu_kubectl.transport.errors import Rejected
from vgpu_kubectl.transport.text import parse_items
from vgpu_state import driver

FreeCapacity = Mapping[int, Size]
"""The free capacity of each GPU of a node that has shares, by number."""

DRY_RUN_ADVICE = "try a smaller size; with --dry-run, the same command shows an administrator the closest size that fits"
RATIO_ADVICE = advise_ratio(needed_percent=MINIMUM.cores_percent, free_percent=0, ratio_percent=None)


@dataclass(frozen=True, slots=True)
class Unavailable(Size):
    """A free capacity of zero that has another reason than allocations, such as a taint."""

    reason: str = ""


def check_supported(node: str, slices: Iterable[Document]) -> None:
    """Returns unless the node's ResourceSlices show that it rejects extensions."""
    shares = _share_devices(slices)
    if shares and not any(driver.RESIZABLE in device["attributes"] for device in shares):
        raise Rejected(
            f"dra-plugin on node {node} cannot change running containers, because it runs without NRI; "
            "ask an administrator to enable NRI"
        )


def allocations_in(node: str, page: bytes) -> list[DeviceUse]:
    """Returns what a page of ResourceClaims holds on the node."""
    claims = parse_items(page) if f'"{node}"'.encode() in page else ()
    return [allocation for claim in claims for allocation in read_allocations(claim) if allocation.device.pool == node]


def read_free(shares: Iterable[Share], devices: Iterable[PoolDevice], usage: Usage, classes: DeviceClassIndex) -> FreeCapacity:
    """Returns what the scheduler can allocate to an extension, which has the class and tolerations of the target's request."""
    requests = {share.gpu: inherited_request(share) for share in shares}
    return {
        number: _free(device, requests.get(number, {}), usage, classes)
        for device in devices
        if device.id.driver == driver.NAME and device.is_shared and (number := gpu_number(device.id.device)) is not None
    }


def no_room_to_resize(share: Share, free: Size | None) -> str:
    """Returns why the GPU cannot take the extension. `free` is None if only the scheduler knows it.

    It omits the extension's size, which users would mistake for a value of --memory.
    """
    problem = f"no room on GPU {share.gpu} for an extension"
    if isinstance(free, Unavailable):
        return markup(t"{problem}: {free.reason}")
    ratio = markup(t"; {RATIO_ADVICE}") if free and not free.cores_percent and free.memory_bytes >= MINIMUM.memory_bytes else ""
    if share.own.cores_percent >= WHOLE_PERCENT and not (free and free.cores_percent):
        return markup(t"{problem}: the pod's own claim has all of the compute, so recreate the pod with fewer `cores`{ratio}")
    return markup(t"{problem} of this size") + ("" if free is None else markup(t": only {free} are unallocated{ratio}"))


def no_room_to_attach(node: str, gpu: int | None, needed: Size, free: FreeCapacity | None) -> str:
    """Explains why no GPU has room. `free` has the GPUs that the container lacks, or is None if only the scheduler knows them."""
    problem = f"no room on {'another GPU' if gpu is None else f'GPU {gpu}'} of node {node} for {needed}"
    if free is None:
        return f"{problem}; {DRY_RUN_ADVICE}"
    fitting = {number: least([room, needed]) for number, room in free.items() if MINIMUM.fits_in(room)}
    sizes = [markup(t"`--gpu {number} {RequestedTotals(*astuple(size))}`") for number, size in fitting.items()]
    problem += "".join(f"; GPU {number}: {room.reason}" for number, room in free.items() if isinstance(room, Unavailable))
    return markup(t"{problem}; the closest sizes that fit: {join(' or ', sizes) or 'none'}")


def as_obstacle(share: Share, free: Size) -> Obstacle:
    cause = no_room_to_resize(share, free)
    return unavoidable(cause) if isinstance(free, Unavailable) else Obstacle(cause=cause, room=free)


def _free(device: PoolDevice, request: Document, usage: Usage, classes: DeviceClassIndex) -> Size:
    device_class = request.get("deviceClassName", "vgpu-manager")
    if taints := device.blocking_taints(request.get("tolerations") or ()):
        if all(map(holds.is_hold, taints)):
            return Unavailable(0, 0, "it is held for a pod that preempts others there, so retry later")
        return Unavailable(0, 0, f"it has the taint {taints[0]['key']}")
    if evaluate(classes.selectors.get(device_class, ()), device.known) is False:
        return Unavailable(0, 0, f"the device class {device_class} does not select it")
    return Size(usage.available(device, "memory"), usage.available(device, "cores"))


def _share_devices(slices: Iterable[Document]) -> Sequence[Document]:
    ours = [resource_slice["spec"] for resource_slice in slices if resource_slice["spec"]["driver"] == driver.NAME]
    return [device for spec in ours for device in spec.get("devices") or () if device["name"].startswith("vgpu-")]
