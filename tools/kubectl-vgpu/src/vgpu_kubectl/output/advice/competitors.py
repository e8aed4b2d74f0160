"""Finds the pending pods that could take a GPU that a workload releases."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.model.usability import is_finished
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden


class Competitors:
    """Those of the pods that wait for a GPU. Whether one would fit into the released room is not checked."""

    def __init__(self, pods: Iterable[Object]) -> None:
        waiting = sorted(filter(_waits_for_gpu, pods), key=_queue_order)
        self._pods = [(pod["metadata"]["namespace"], pod["metadata"]["name"], _workloads(pod)) for pod in waiting]

    def of(self, namespace: str, workload: str) -> list[str]:
        """Returns "namespace/name" of each, in the scheduler's order. Omits the pods of `workload`, such as "deployment/web"."""
        return [f"{within}/{name}" for within, name, owners in self._pods if within != namespace or workload not in owners]


def read_unscheduled(api: Api) -> list[Object]:
    """Returns the pods without a node: those of all namespaces, or else of the user's, or else none."""
    for namespace in ("", api.namespace):
        with suppress(Forbidden):
            return list(api.in_full().list_all("pods", namespace=namespace, fieldSelector="spec.nodeName="))
    return []


def _waits_for_gpu(pod: Object) -> bool:
    if pod["spec"].get("nodeName") or is_finished(pod) or "deletionTimestamp" in pod["metadata"]:
        return False
    return bool(pod["spec"].get("resourceClaims")) or any("gpu" in name or "nvidia.com/" in name for name in pod_requests(pod))


def _queue_order(pod: Object) -> tuple[int, str]:
    return -(pod["spec"].get("priority") or 0), pod["metadata"].get("creationTimestamp") or ""


def _workloads(pod: Object) -> set[str]:
    """A Deployment names its ReplicaSets NAME-REVISION, so they need not be read."""
    revision = (pod["metadata"].get("labels") or {}).get("pod-template-hash")
    owners = {f"{owner['kind'].lower()}/{owner['name']}" for owner in pod["metadata"].get("ownerReferences") or ()}
    return owners | {owner.replace("replicaset/", "deployment/").removesuffix(f"-{revision}") for owner in owners}
