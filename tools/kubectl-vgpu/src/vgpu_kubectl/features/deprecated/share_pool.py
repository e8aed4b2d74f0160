"""Deprecated: counts how many replicas of a pod with whole GPUs would fit if they had shares instead. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain, islice

from vgpu_kube.documents import Document
from vgpu_kube.pods import short_form
from vgpu_kube.scheduling.allocator import Undecided
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.features.deprecated.methods import fill
from vgpu_kubectl.features.why.placement import NO_HOLDERS, Names, Placement
from vgpu_kubectl.features.why.snapshot import Snapshot
from vgpu_kubectl.features.why.tenant import taints
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE
from vgpu_state import driver

_SHARES = "vgpu-manager"


@dataclass(frozen=True, slots=True, kw_only=True)
class SharePool:
    """The shares of a cluster, as `pod` could use them. It would get one for each `nvidia.com/gpu`."""

    pod: Document
    snapshot: Snapshot

    def count_fitting(
        self, replicas: int, memory_bytes: int, *, cores_percent: int = short_form.DEFAULT_CORES_PERCENT, gone: Names = NO_HOLDERS
    ) -> int:
        """Returns how many of the replicas fit together. The pods in `gone` count as deleted.

        A taint that the pod could tolerate is no obstacle, because that gets its own message.
        """
        if _SHARES not in self.snapshot.classes.selectors:
            return 0
        placement = self._converted(memory_bytes, cores_percent)
        nodes = (
            node
            for node in placement.nodes
            if node not in placement.excluded or taints.plan_tolerations(self.pod, [node.document])
        )
        with suppress(Undecided):
            return len(list(islice(chain.from_iterable(fill(placement, node, gone) for node in nodes), replicas)))
        return 0

    def devices_by_node(self) -> Iterator[list[PoolDevice]]:
        """Yields the devices for shares of each node that has any."""
        for node in self.snapshot.nodes:
            if devices := [device for device in node.devices if device.known.attribute(f"{driver.NAME}/type") == "vgpu"]:
                yield devices

    def _converted(self, memory_bytes: int, cores_percent: int) -> Placement:
        requests = {name: str(amount) for name, amount in pod_requests(self.pod).items() if name != "pods"}
        count = int(requests.pop(WHOLE_GPU_RESOURCE, 1))
        capacity = {"requests": {"memory": str(memory_bytes), "cores": str(cores_percent)}}
        exactly = {"deviceClassName": _SHARES, "count": count, "capacity": capacity}
        claim = {"spec": {"devices": {"requests": [{"name": "gpu", "exactly": exactly}]}}}
        rules = {name: self.pod["spec"].get(name) for name in ("nodeSelector", "affinity", "tolerations")}
        spec = {**rules, "containers": [{"resources": {"requests": requests}}]}
        return Placement({"metadata": {}, "spec": spec}, [claim], self.snapshot)
