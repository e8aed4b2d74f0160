"""How large the devices are that claims get, or can get, by what is known of the cluster."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from vgpu_kube.budgets import Amount
from vgpu_kube.requests import sizes
from vgpu_kube.requests.asked import Asked
from vgpu_state.errors import NotReady
from vgpu_webhook.admission import Document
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
        found = sizes.largest_for(asked, self._cluster.selectors(asked), self._cluster.hardware)
        if not found[1] and not sizes.has_fixed_size(asked):
            raise NotReady(
                f"request {asked.request} has no upper bound, because no matching GPU is known yet; wait for one, or request a "
                "share with `memory` and `cores`"
            )
        return found

    def size(self, pool: str, device: str) -> Amount | None:
        found = self._cluster.hardware.device(pool, device)
        return None if found is None else sizes.size_of(found)
