"""Recognizes a cluster whose Kubernetes allocates a whole GPU to each share. Pure."""

from collections.abc import Collection, Iterator

from vgpu_kube.requests.asked import Kind
from vgpu_kube.requests.hardware import DeviceModel


def explain_unshared(devices: Collection[DeviceModel]) -> Iterator[str]:
    """A warning if nodes publish shares, but no device allows several allocations.

    Without DRAConsumableCapacity, the API server drops that field, and also a request's capacity before any webhook sees it. This
    is no error, because such workloads run, and rejecting them would stop their rollouts.
    """
    shares = [device for device in devices if device.kind is Kind.SHARE]
    if shares and not any(device.known.fields["allowMultipleAllocations"] for device in shares):
        yield (
            "each share takes a whole GPU, without the requested limits, because this cluster cannot share a device; upgrade to "
            "Kubernetes 1.36, or enable the feature gate DRAConsumableCapacity"
        )
