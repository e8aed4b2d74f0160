"""Names the pods that hold GPU memory without a share, for `why` and `doctor`. dra-plugin knows only their UIDs."""

from contextlib import suppress
from dataclasses import replace

from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state.objects.foreign_state import ForeignState


def read_pod_names(api: Api, node: str, state: ForeignState) -> ForeignState:
    """Returns the finding with the names of the pods that the user may list."""
    names = _names_by_uid(api, node) if state.pods else {}
    return replace(state, pods=tuple(replace(pod, name=names.get(pod.uid, "")) for pod in state.pods))


def _names_by_uid(api: Api, node: str) -> dict[str, str]:
    for namespace in ("", api.namespace):
        with suppress(ApiFailed):
            pods = api.list_all("pods", namespace=namespace, fieldSelector=f"spec.nodeName={node}")
            return {pod["metadata"].get("uid"): "{namespace}/{name}".format_map(pod["metadata"]) for pod in pods}
    return {}
