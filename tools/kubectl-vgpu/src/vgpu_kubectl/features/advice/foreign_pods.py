"""Names the pods that hold GPU memory without a share, for `why` and `doctor`. dra-plugin knows only their UIDs."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from vgpu_kube.pods import short_form
from vgpu_kube.quantity import format_size, round_up_to_mib
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state.objects.foreign_state import ForeignPod, ForeignState

REQUEST_A_SHARE = (
    f"give each such pod a share with the limit `{short_form.MEMORY}`, so that the scheduler counts it; that recreates the pod, "
    "which waits until the other shares leave room"
)


def read_pod_names(api: Api, node: str, state: ForeignState) -> ForeignState:
    """Returns the finding with the names of the pods that the user may list."""
    names = _names_by_uid(api, node) if state.pods else {}
    return replace(state, pods=tuple(replace(pod, name=names.get(pod.uid, "")) for pod in state.pods))


def describe_pods(state: ForeignState) -> str:
    """Returns a clause that follows the amount of foreign memory, or "" if no pod holds any of it."""
    parts = [f"{format_size(round_up_to_mib(pod.memory_bytes))} in {_name(pod)}" for pod in state.pods]
    return f", including {' and '.join(parts)} without a request for that GPU" if parts else ""


def _names_by_uid(api: Api, node: str) -> dict[str, str]:
    for namespace in ("", api.namespace):
        with suppress(ApiFailed):
            pods = api.list_all("pods", namespace=namespace, fieldSelector=f"spec.nodeName={node}")
            return {pod["metadata"].get("uid"): "{namespace}/{name}".format_map(pod["metadata"]) for pod in pods}
    return {}


def _name(pod: ForeignPod) -> str:
    return f"pod {pod.name}" if pod.name else f"the pod with the UID {pod.uid}"
