"""Finds out for `why` whether kubelet and dra-plugin work on one node, with whatever permissions the user has."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from vgpu_kube.documents import Document
from vgpu_kubectl.advice.risks import SECOND_STACK
from vgpu_kubectl.installation.readiness import read_pod_faults
from vgpu_kubectl.installation.reading import on_node, read_installation
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import NO_MODULE, explain_known_messages
from vgpu_kubectl.model.installed.workloads import Installation, services_of
from vgpu_kubectl.model.messages.explanation import Explanation, Part, Step, add_component
from vgpu_kubectl.model.objects.conditions import changed_at, find_condition
from vgpu_kubectl.model.objects.containers import Symptom
from vgpu_kubectl.model.services import is_ready
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, NotFound
from vgpu_state import driver
from vgpu_state.errors import FULL_ERRNOS

UNINSTALLED = Explanation(f"the DRA driver {driver.NAME} is not installed", markup("install it: docs/operate/setup.md"))
# Maps a word in an error of Prepare to the container that Prepare needs. Its component has the same name.
_HELPERS = {"gpu-setup": "gpu-setup", "MPS": "mps"}


@dataclass(frozen=True, slots=True, kw_only=True)
class DriverState:
    """The state of dra-plugin on a node. `ready_since` is in RFC 3339, and empty unless it is known to be ready."""

    faults: tuple[Symptom, ...] = ()
    ready_since: str = ""


def read_driver(api: Api, node: str) -> DriverState:
    try:
        installation = read_installation(api, node)
    except ApiFailed:
        return DriverState(faults=tuple(map(Symptom, _faults_by_slices(api, node))))
    pods = {pod["metadata"]["name"]: pod for pod in installation.pods if "dra-plugin" in services_of(pod)}
    if not pods:
        return DriverState(faults=(_explain_absence(api, installation, node),))
    if ready := [changed_at(pod, "Ready") for pod in pods.values() if is_ready(pod)]:
        return DriverState(ready_since=min(ready))
    faults = read_pod_faults(api, pods)
    if NO_MODULE in explain_known_messages(fault.reported for fault in faults.values()):
        return DriverState(faults=(Symptom(NO_MODULE),))
    return DriverState(faults=tuple(_not_ready(faults)))


def read_helper_faults(api: Api, node: str, warnings: Iterable[str]) -> Iterator[Part]:
    """Yields the faults of gpu-setup or the MPS daemon, if a failed Prepare names it and the user can see its pod."""
    failures = " ".join(warning for warning in warnings if "Prepare" in warning)
    needed = [service for word, service in _HELPERS.items() if word in failures]
    with suppress(ApiFailed):
        installed = read_installation(api, node).pods if needed else ()
        for service in needed:
            pods = {pod["metadata"]["name"]: pod for pod in installed if service in services_of(pod)}
            if not pods:
                yield Explanation(f"no {service} pod runs on {node}", add_component(service))
            elif not any(map(is_ready, pods.values())):
                yield from (fault.explanation for fault in _not_ready(read_pod_faults(api, pods)))


def is_uninstalled(api: Api) -> bool:
    """Returns whether dra-plugin is known not to be installed. That is False if the user cannot find out."""
    with suppress(ApiFailed):
        installation = read_installation(api)
        return installation.daemon_sets is not None and "dra-plugin" not in installation.services
    return False


def read_node_fault(api: Api, node: str) -> Part:
    """Returns why the node's kubelet is unavailable, or "" if it is available or the user cannot read the Node."""
    try:
        ready = find_condition(api.get(f"/api/v1/nodes/{node}"), "Ready")
    except NotFound:
        return Explanation(f"the node {node} no longer exists", "kube-controller-manager removes its pods within minutes")
    except ApiFailed:
        return ""
    return (
        Explanation(f"the node {node} is unreachable", "restore it, or delete the Node")
        if ready.get("status") == "Unknown"
        else ""
    )


def read_slices(api: Api, node: str) -> list[Document]:
    """Returns the driver's ResourceSlices of the node, as far as the user can see them."""
    return [
        resource_slice
        for resource_slice in api.list_everywhere("resourceslices", **on_node(node))
        if resource_slice["spec"].get("driver") == driver.NAME
    ]


def read_disk_faults(api: Api, node: str) -> tuple[Explanation, ...]:
    """Returns the disk errors in the node's device taints that block Unprepare. A disk that is only full does not block it."""
    devices = (device for resource_slice in read_slices(api, node) for device in resource_slice["spec"].get("devices") or ())
    errors = {
        taint.get("value", "") for device in devices for taint in device.get("taints") or () if taint["key"] == driver.DISK_TAINT
    }
    return tuple(
        Explanation(
            f"dra-plugin cannot write to the disk of {node} ({error})",
            markup(t"`kubectl vgpu doctor {node}` names the directory"),
        )
        for error in sorted(errors.difference(FULL_ERRNOS))
    )


def _not_ready(faults: dict[tuple[str, str], Symptom]) -> Iterator[Symptom]:
    for (node, name), fault in faults.items():
        yield Symptom(Explanation(fault.explanation).after(f"{name} on {node} is not ready: "), fault.reported)


def _faults_by_slices(api: Api, node: str) -> tuple[Explanation, ...]:
    """Infers from missing ResourceSlices that the driver is not running.

    kubelet deletes those of a driver that has been unregistered for 30 s.
    """
    if read_slices(api, node) or "resourceslices" in api.hidden:
        return ()
    return (
        Explanation(
            f"{node} has no ResourceSlices of the DRA driver {driver.NAME}, so the driver is probably not running there",
            markup(t"ask an administrator to run `kubectl vgpu doctor {node}`"),
        ),
    )


def _explain_absence(api: Api, installation: Installation, node: str) -> Symptom:
    daemon_set = next((candidate for candidate in installation.daemon_sets or () if "dra-plugin" in services_of(candidate)), None)
    if installation.daemon_sets is not None and daemon_set is None:
        return Symptom(UNINSTALLED)
    labels = _absent_labels(api, daemon_set, node) if daemon_set else ""
    fact = f"no vgpu-manager pod with dra-plugin runs on {node}"
    if labels:
        return Symptom(
            Explanation(fact, Step(markup(t"{SECOND_STACK}, label it"), (markup(t"kubectl label node {node} {labels}"),)))
        )
    return Symptom(Explanation(fact, markup(t"run `kubectl vgpu doctor {node}`")))


def _absent_labels(api: Api, daemon_set: Document, node: str) -> str:
    """Returns the labels of the node selector that the node lacks.

    A label with another value is not included, because the GPU Operator changes one during a driver upgrade.
    """
    selector = daemon_set["spec"]["template"]["spec"].get("nodeSelector") or {}
    with suppress(ApiFailed):
        labels = api.get(f"/api/v1/nodes/{node}")["metadata"].get("labels") or {}
        return " ".join(f"{key}={value}" for key, value in sorted(selector.items()) if key not in labels)
    return ""
