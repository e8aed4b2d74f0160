"""How large the devices are that claims get, or can get, by what is known of the cluster."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache, reduce

from vgpu_kube.budgets import Amount
from vgpu_kube.mig import compute_percent
from vgpu_kube.requests.asked import Asked, Kind
from vgpu_kube.requests.limits import WHOLE_PERCENT
from vgpu_state.errors import NotReady
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.hardware import Device, Node
from vgpu_webhook.cluster.view import ClusterView


class KnownGpus:
    """The GPUs of the cluster, as `vgpu_kube.budgets` asks for them."""

    def __init__(self, cluster: ClusterView) -> None:
        self._cluster = cluster

    def read_requests(self, spec: Document) -> Iterable[Sequence[Asked]]:
        return self._cluster.read_requests(spec)

    def largest(self, asked: Asked) -> tuple[Amount, int]:
        """Selectors that no GPU matches today may want one that is still to come. So all GPUs count then.

        Raises:
            NotReady: there is no such GPU yet, and the request does not say how much it takes.
        """
        selectors = self._cluster.selectors(asked)
        nodes = frozenset(self._cluster.hardware.nodes)
        # A MIG device that is still to come has no more than a whole GPU.
        larger = Kind.WHOLE if asked.kind is Kind.MIG else asked.kind
        for wanted, kind in ((selectors, asked.kind), ((), asked.kind), ((), larger)):
            found = _largest(wanted, kind, nodes)
            if found[1]:
                return found
        if not _says_all(asked):
            raise NotReady(
                f"request {asked.request} has no upper bound, because no matching GPU is known yet; wait for one, or request a "
                "share with `memory` and `cores`"
            )
        return Amount(), 0

    def size(self, pool: str, device: str) -> Amount | None:
        found = self._cluster.hardware.device(pool, device)
        return None if found is None else _size(found)


def _says_all(asked: Asked) -> bool:
    """Whether the request takes the same of whichever GPU it gets."""
    return asked.kind is Kind.SHARE and asked.count > 0 and asked.memory is not None and asked.cores is not None


@lru_cache(maxsize=1024)
def _largest(selectors: tuple[str, ...], kind: Kind, nodes: frozenset[Node]) -> tuple[Amount, int]:
    """The largest device, and the most that a node has."""
    fitting = [
        [device for device in node if kind in (device.kind, Kind.UNKNOWN) and device.may_match(selectors)] for node in nodes
    ]
    sizes = (_size(device) for devices in fitting for device in devices)
    return reduce(Amount.or_more, sizes, Amount()), max(map(len, fitting), default=0)


def _size(device: Device) -> Amount:
    cores = min(device.cores_percent, WHOLE_PERCENT)
    if device.kind is Kind.MIG:
        cores = compute_percent(str(device.attributes.get("profile")), str(device.attributes.get("productName")))
    return Amount(memory_bytes=device.memory_bytes, cores_percent=cores)
