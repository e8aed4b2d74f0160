"""Reads what a plan needs from the API server, as far as the user is permitted to."""

from __future__ import annotations

from functools import partial
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.scheduling.allocator import Usage
from vgpu_kube.scheduling.devices import read_devices
from vgpu_kubectl.features.resize.policy import capacity
from vgpu_kubectl.features.resize.policy.edits import Replicas
from vgpu_kubectl.features.resize.policy.target import Target, is_live, pod_state, read_target, read_targets
from vgpu_kubectl.features.resize.policy.usage import Uses, read_memory_uses
from vgpu_kubectl.features.sizing.lasting import find_controller
from vgpu_kubectl.features.sizing.replicas import replicas_of
from vgpu_kubectl.model import services
from vgpu_kubectl.model.dra_objects import find_classes, find_taint_rules
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import NotFound, Rejected


def find(api: Api, resource: str, name: str) -> Document | None:
    try:
        return api.get_mine(resource, name)
    except NotFound:
        return None


def find_target(api: Api, name: str, container: str | None) -> Target:
    listing = api.list_all("resourceclaims", namespace=api.namespace)
    pod = find(api, "pods", name)
    if pod is None:
        raise Rejected(f"pod {name} does not exist in namespace {api.namespace}; use -n for another namespace")
    claims = list(listing)
    is_extended = any(target and target.pod.name == name for target in map(target_of_claim, claims))
    pods = list(api.list_all("pods", namespace=api.namespace)) if is_extended else []
    return read_target(pod, container, claims=claims, pods=pods)


def find_free(api: Api, target: Target) -> capacity.FreeCapacity | None:
    """Returns the node's free capacity. None unless the user can list ResourceSlices and the claims of all namespaces.

    Raises:
        Rejected: the node does not support extensions.
    """
    node = target.node
    slices = list(api.in_full().list_everywhere("resourceslices", fieldSelector=f"spec.nodeName={node}"))
    if not slices:
        return None
    capacity.check_supported(node, slices)
    pages = api.read_everywhere("resourceclaims", partial(capacity.allocations_in, node)).result()
    if "resourceclaims" in api.hidden:
        return None
    devices = read_devices(slices, find_taint_rules(api) or ()).get(node, ())
    return capacity.read_free(target.shares, devices, Usage(chain(*pages)), find_classes(api))


def check_permitted(api: Api, target: Target) -> None:
    """Returns if the user can patch the target, and can delete extensions: a rollback depends on that."""
    for verb, resource, name in (("patch", "pods", target.name), ("delete", "pods", ""), ("delete", "resourceclaims", "")):
        if not api.is_allowed(verb, resource, name):
            raise Rejected(
                f"you lack permission to {verb} {f'pod {name}' if name else resource} in namespace {api.namespace}; "
                "ask an administrator for the permissions in docs/use/resize.md#permissions"
            )


def find_uses(api: Api, target: Target) -> Uses:
    """Returns the memory usage by GPU, or nothing if it is unknown.

    A monitor has only a second to respond, so this retries once.
    """
    read = partial(services.read_uses, api, [target.node], namespace=api.namespace)
    return read_memory_uses(target, read()[0] or read()[0])


def find_replicas(api: Api, pod: Document) -> Replicas:
    """Returns the pods of this pod's template as they are now, including itself."""
    claims = list(api.in_full().list_all("resourceclaims", namespace=api.namespace))
    pods = list(api.in_full().list_all("pods", namespace=api.namespace))
    replicas = list(filter(is_live, replicas_of(pod, pods)))
    extensions = {claim["metadata"]["name"] for claim in claims if target_of_claim(claim)}
    targets: list[Target] = []
    for replica in replicas:
        names = {*extensions, *fields.claim_names(replica).values()}
        targets += read_targets(replica, claims=[claim for claim in claims if claim["metadata"]["name"] in names], pods=pods)
    waiting = [replica["metadata"]["name"] for replica in replicas if pod_state(replica) != "Running"]
    return Replicas(controller=find_controller(api, pod), targets=targets, waiting=waiting)
