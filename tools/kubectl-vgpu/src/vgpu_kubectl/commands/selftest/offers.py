"""Reads which kinds of GPU a node or the cluster has, and the installed pod whose image runs the probe."""

from collections.abc import Iterable

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.selftest.policy import kinds
from vgpu_kubectl.commands.selftest.policy.check import Check, failed
from vgpu_kubectl.commands.selftest.policy.pod_check import DOCTOR
from vgpu_kubectl.installation.reading import on_node
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model import services
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.model.installed.pool import find_outside
from vgpu_kubectl.model.installed.workloads import LABEL, is_ours, option_of, services_of
from vgpu_kubectl.transport.api import Api

_BORROWING = "--borrowing", "VGPU_BORROWING"


class ProbeNotRunning(Exception):
    """Raised when the probe cannot run."""

    def __init__(self, check: Check) -> None:
        super().__init__(check.message)
        self.check = check


def choose_kind(api: Api, node: Document | None, wanted: str) -> str:
    """Returns the wanted kind, or else the first available one.

    If none is known, it returns a share, whose failure then names the cause.

    Raises:
        ProbeNotRunning: the wanted kind is not published, or there is nothing to test.
    """
    if kinds.Scope(kind=wanted).is_resource:
        return wanted
    name = node["metadata"]["name"] if node else ""
    published = kinds.published(api.list_everywhere("resourceslices", **on_node(name)))
    if wanted and published and wanted not in published:
        message = f"{name or 'the cluster'} publishes no device of the kind {wanted}"
        raise ProbeNotRunning(failed("pod", message, f"name another node, or use --kind {' or '.join(published)}"))
    return wanted or next(iter(published), "") or _choose_resource(api, node) or kinds.SHARE


def read_installed(api: Api, node: str, scope: kinds.Scope) -> Document:
    """Returns the spec of the pod that serves this kind.

    Unlike the DaemonSet's template, it names the image that the node has now.

    Raises:
        ProbeNotRunning: there is no such pod.
    """
    pods = _read_pods(api, node)
    device_plugins = _running("device-plugin", pods)
    # With components/extended-resource, dra-plugin serves nvidia.com/gpu.
    candidates = (scope.is_resource and device_plugins) or _running("dra-plugin", pods)
    if candidates:
        return dict(max(candidates, key=lambda pod: (services.is_ready(pod), pod["metadata"]["creationTimestamp"]))["spec"])
    if device_plugins:
        message = f"only device-plugin runs on {node or 'the GPU nodes'}, and it serves no claims"
        raise ProbeNotRunning(
            failed("pod", message, markup("omit --kind, name a node on which dra-plugin runs, or run `kubectl vgpu doctor`"))
        )
    if node and find_outside(api, [node]):
        remedy = markup("name a node of the pool, or none; to add this node, see docs/migrate/node-by-node.md")
        raise ProbeNotRunning(failed("pod", f"{node} is outside the pool", remedy))
    remedy = markup(t"install the DRA driver, and label the GPU node {LABEL}=true: docs/operate/setup.md")
    raise ProbeNotRunning(failed("pod", f"no vgpu-manager pod runs on {node or 'any node'}", remedy))


def has_service(api: Api, node: str, service: str) -> bool:
    return bool(_running(service, _read_pods(api, node)))


def is_service_ready(api: Api, node: str, service: str) -> bool:
    return any(map(services.is_ready, _running(service, _read_pods(api, node))))


def read_lending_nodes(api: Api, node: str) -> set[str]:
    """Returns the nodes whose dra-plugin lends GPU memory. If `node` is not empty, it reads only that one."""
    lenders = (pod for pod in _running("dra-plugin", _read_pods(api, node)) if option_of(pod, *_BORROWING) == "true")
    return {name for pod in lenders if (name := pod["spec"].get("nodeName"))}


def read_ports(api: Api, service: str, name: str) -> list[str]:
    """Returns the numbers of the port with this name in the service's pods."""
    containers = (container for pod in _running(service, _read_pods(api, "")) for container in pod["spec"]["containers"])
    return sorted(
        {str(port["containerPort"]) for spec in containers for port in spec.get("ports", ()) if port.get("name") == name}
    )


def _choose_resource(api: Api, node: Document | None) -> str:
    """Returns an extended resource of device-plugin, or "". It applies where no device of dra-plugin is visible."""
    name = node["metadata"]["name"] if node else ""
    pods = _read_pods(api, name)
    served = {pod["spec"].get("nodeName") for pod in _running("device-plugin", pods)}
    has_dra_plugin = bool(_running("dra-plugin", pods))
    if not served or (has_dra_plugin and "resourceslices" in api.hidden):
        return ""
    nodes = (
        [node] if node else [candidate for candidate in api.list_everywhere("nodes") if candidate["metadata"]["name"] in served]
    )
    if "nodes" in api.hidden:
        return WHOLE_GPU_RESOURCE
    resources = kinds.advertised(nodes)
    if not resources and not has_dra_plugin:
        raise ProbeNotRunning(
            failed("pod", f"only device-plugin runs on {name or 'the GPU nodes'}, and it advertises no GPUs", DOCTOR)
        )
    return next(iter(resources), "")


def _read_pods(api: Api, node: str) -> list[Document]:
    return [pod for pod in api.list_all("pods", namespace=find_installation(api), **on_node(node)) if is_ours(pod)]


def _running(service: str, pods: Iterable[Document]) -> list[Document]:
    return [pod for pod in pods if service in services_of(pod) and services.is_active(pod)]
