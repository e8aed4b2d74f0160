"""Reads the installed objects from the API server."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import chain

from vgpu_kube.documents import Document
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.model.installed.workloads import Installation, is_ours
from vgpu_kubectl.model.services import is_active
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound

ADMISSION = "/apis/admissionregistration.k8s.io/v1"
RBAC = "/apis/rbac.authorization.k8s.io/v1"


def read_installation(api: Api, node: str = "") -> Installation:
    """Reads the driver's workloads, with the pods of one node or of all.

    Raises:
        Forbidden: the user cannot list its pods.
    """
    namespace = find_installation(api)
    pods = tuple(api.list_all("pods", namespace=namespace, **on_node(node)))
    daemon_sets = None
    with suppress(Forbidden):
        daemon_sets = read_controllers(api, namespace, "daemonsets")
    ours = tuple(filter(is_active, filter(is_ours, pods)))
    return Installation(namespace=namespace, pods=ours, daemon_sets=daemon_sets, namespace_pods=None if node else pods)


def list_pods(api: Api, installation: Installation | None) -> Iterator[Document]:
    """Lists all pods that the user can see. Those that `read_installation` has read are not requested again."""
    if installation is None or installation.namespace_pods is None:
        return api.list_everywhere("pods")
    others = api.list_everywhere("pods", fieldSelector=f"metadata.namespace!={installation.namespace}")
    return chain(installation.namespace_pods, others)


def read_controllers(api: Api, namespace: str, resource: str) -> tuple[Document, ...]:
    """Returns the driver's controllers of one resource: "daemonsets" or "deployments"."""
    with suppress(NotFound):
        return tuple(filter(is_ours, api.list_all(resource, namespace=namespace)))
    return ()


def on_node(node: str) -> dict[str, str]:
    """Returns the field selector for the pods or ResourceSlices of a node, or none if `node` is empty."""
    return {"fieldSelector": f"spec.nodeName={node}"} if node else {}


def find(api: Api, path: str) -> Document | None:
    with suppress(NotFound):
        return api.get(path)
    return None


def items(api: Api, path: str) -> list[Document]:
    """Returns the objects of a list that fits on one page. There are none if the cluster does not serve that API."""
    return (find(api, path) or {}).get("items") or []
