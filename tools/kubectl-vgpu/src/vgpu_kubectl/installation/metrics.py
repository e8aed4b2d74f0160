"""Reads the metrics of each node's dra-plugin through the API server's pod proxy."""

from collections.abc import Callable, Iterable, Mapping
from threading import Event

from vgpu_kube.documents import Document
from vgpu_kubectl.installation.reading import read_installation
from vgpu_kubectl.installation.unpublished import UnpublishedGpu, parse_unpublished
from vgpu_kubectl.model.services import http_endpoints, is_ready
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden

_ONE_NODE_S = 3.0
_UNPUBLISHED_S = 2.0


def read_unpublished_gpus(api: Api) -> list[UnpublishedGpu]:
    """Returns the unpublished GPUs of the nodes that respond within two seconds. The list is empty without permission."""
    try:
        paths = metrics_paths(read_installation(api).pods)
    except ApiFailed:
        return []
    by_node, _ = read_metrics(api, paths, parse_unpublished, within_s=_UNPUBLISHED_S)
    return sorted(gpu for gpus in by_node.values() for gpu in gpus)


def read_metrics[Parsed](
    api: Api, paths: Mapping[str, str], parse: Callable[[str, bytes], Parsed], *, within_s: float
) -> tuple[dict[str, Parsed], bool]:
    """Returns `parse(node, metrics)` for each node that responds in time, and whether the user was denied access."""
    forbidden = Event()

    def read(node: str) -> Parsed | None:
        if forbidden.is_set():  # requests to the other nodes would only fill the audit log
            return None
        try:
            return parse(node, api.read(paths[node], timeout_s=_ONE_NODE_S))
        except Forbidden:
            forbidden.set()
        except ApiFailed:
            pass
        return None

    results = api.run_concurrently(read, paths, within_s=within_s)
    return {node: result for node, result in results.items() if result is not None}, forbidden.is_set()


def metrics_paths(pods: Iterable[Document]) -> dict[str, str]:
    """Returns the path of the metrics by node. During a rolling update, the oldest pod is active until it terminates."""
    ready = [pod for pod in pods if is_ready(pod) and "deletionTimestamp" not in pod["metadata"]]
    ready.sort(key=lambda pod: pod["metadata"].get("creationTimestamp") or "", reverse=True)
    return {
        pod["spec"].get("nodeName", ""): path
        for pod in ready
        for name, path in http_endpoints(pod, "/metrics")
        if name == "dra-plugin"
    }
