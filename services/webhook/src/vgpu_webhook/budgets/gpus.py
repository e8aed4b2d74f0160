"""Looks up the sizes of the devices that claims have or can get, in the cache of the cluster."""

from collections.abc import Iterable, Sequence

from vgpu_kube.budgets import Amount
from vgpu_kube.requests import sizes
from vgpu_kube.requests.asked import RequestedDevices
from vgpu_state.errors import NotReady
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.view import ClusterView


class KnownGpus:
    """The cluster's GPUs, in the interface that `vgpu_kube.budgets` requires."""

    def __init__(self, cluster: ClusterView) -> None:
        self._cluster = cluster

    def read_requests(self, spec: Document) -> Iterable[Sequence[RequestedDevices]]:
        return self._cluster.read_requests(spec)

    def largest(self, asked: RequestedDevices) -> tuple[Amount, int]:
        """Returns the size of the largest device that the request can get, and the most such devices on one node.

        If no GPU matches the selectors, all GPUs count, because a matching one may be added later.

        Raises:
            NotReady: no such GPU is known yet, and the request has no fixed size.
        """
        largest = sizes.largest_for(asked, self._cluster.selectors(asked), self._cluster.hardware)
        if not largest[1] and not sizes.has_fixed_size(asked):
            raise NotReady(
                f"request {asked.request} has no upper bound, because no matching GPU is known yet; wait for one, or request a "
                "share with `memory` and `cores`"
            )
        return largest

    def size(self, pool: str, device: str) -> Amount | None:
        model = self._cluster.hardware.device(pool, device)
        return None if model is None else sizes.size_of(model)
