"""Reads what a plan needs from the API server, as far as the user is permitted to."""

from functools import partial
from itertools import chain

from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.scheduling.allocator import Usage
from vgpu_kube.scheduling.devices import read_devices
from vgpu_kubectl.extensions import capacity
from vgpu_kubectl.extensions.target import Target, read_target
from vgpu_kubectl.extensions.usage import Uses, read_memory_uses
from vgpu_kubectl.markup import markup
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
                markup(
                    t"you lack permission to {verb} {f'pod {name}' if name else resource} in namespace {api.namespace}; "
                    t"ask an administrator for the permissions in docs/use/resize.md#permissions"
                )
            )


def find_uses(api: Api, target: Target) -> Uses:
    """Returns the memory usage by GPU, or nothing if it is unknown.

    A monitor has only a second to respond, so this retries once.
    """
    read = partial(services.read_uses, api, [target.node], namespace=api.namespace)
    return read_memory_uses(target, read()[0] or read()[0])
