"""Finds the causes that keep a pod pending whatever room the nodes have."""

from collections.abc import Sequence

from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.limits import explain_rejected_claims
from vgpu_kubectl.explain.unscheduled.pool.device_plugins import explain_unbudgeted_nodes
from vgpu_kubectl.explain.unscheduled.resources import implicit_claims
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView
from vgpu_kubectl.installation import driver, unpublished
from vgpu_kubectl.installation.metrics import read_unpublished_gpus
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE
from vgpu_kubectl.model.events import Reported
from vgpu_kubectl.model.messages.explanation import It
from vgpu_kubectl.model.requests import DEFAULT_CLASSES, parse_requests
from vgpu_kubectl.model.snapshot import Snapshot
from vgpu_kubectl.transport.api import Api
from vgpu_state.driver import NAME as DRIVER

_GPU_KINDS = (Kind.SHARE, Kind.WHOLE, Kind.MIG)


def explain_limits(  # noqa: PLR0913
    api: Api, pod: Document, claims: Sequence[Document], *, reports: Sequence[Reported], snapshot: Snapshot, view: NamespaceView
) -> list[Reason]:
    """Explains a budget or quota that blocks the pod's claims, including those that the scheduler would create for it."""
    reasons = explain_rejected_claims(api, pod, [*claims, *implicit_claims(pod, snapshot)], reports, view)
    waits_for_budget = any(reason.cause is Cause.BUDGET for reason in reasons)
    return [*reasons, *explain_unbudgeted_nodes(pod, snapshot)] if waits_for_budget else reasons


def explain_missing_devices(api: Api, pod: Document, claims: Sequence[Document], snapshot: Snapshot) -> list[Reason]:
    """Explains why no node publishes the kind of device that the pod requests, if the installation shows the reason."""
    requests = [asked for claim in claims for request in parse_requests(claim) for asked in request]
    requested = {asked.device_class for asked in requests}
    is_published = any(device.id.driver == DRIVER for node in snapshot.nodes for device in node.devices)
    if not is_published and not requested.isdisjoint(DEFAULT_CLASSES.selectors) and driver.is_uninstalled(api):
        return [Reason(Cause.OBSTACLE, driver.UNINSTALLED)]
    kinds = {asked.kind for asked in requests} | _kinds_of_resources(pod, snapshot)
    lacks_mig = kinds == {Kind.MIG} and not _publishes(snapshot, (Kind.MIG,))
    lacks_gpus = not kinds.isdisjoint(_GPU_KINDS) and not _publishes(snapshot, _GPU_KINDS)
    if "resourceslices" in snapshot.hidden or not (lacks_mig or lacks_gpus):
        return []
    gpus = [gpu for gpu in read_unpublished_gpus(api) if lacks_gpus or gpu.reason == unpublished.MIG_MODE]
    lack = It(f"needs {'a MIG device' if lacks_mig else 'a GPU'}, but no node publishes any")
    return [Reason(Cause.OBSTACLE, lack, fact, remedy) for fact, remedy in unpublished.explain(gpus)]


def _publishes(snapshot: Snapshot, kinds: Sequence[Kind]) -> bool:
    return any(device.known.attribute(f"{DRIVER}/type") in kinds for node in snapshot.nodes for device in node.devices)


def _kinds_of_resources(pod: Document, snapshot: Snapshot) -> set[Kind]:
    """Returns the kinds of device that the pod requests by NVIDIA's resource names, unless a device plugin advertises them."""
    names = (name for name in pod_requests(pod) if name == WHOLE_GPU_RESOURCE or name.startswith("nvidia.com/mig-"))
    unadvertised = (name for name in names if not snapshot.advertises(name))
    return {Kind.WHOLE if name == WHOLE_GPU_RESOURCE else Kind.MIG for name in unadvertised}
