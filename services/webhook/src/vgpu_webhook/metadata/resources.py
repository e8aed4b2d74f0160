"""Warns about resources in a container's limits that look like requests for our GPUs, but that nothing will serve. Pure."""

from collections.abc import Collection, Iterator
from itertools import islice

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods import short_form
from vgpu_kube.pods.resource_names import suggest_resource
from vgpu_state import driver

_MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
_MOST_RESOURCES = 256  # a pod has room for thousands, and each is compared with our names


def explain_misspelt(pod: Document, known: Collection[str]) -> Iterator[str]:
    """Yields a warning for each resource that resembles one of the short form and is not among the `known` ones.

    It is no error, because a device plugin may advertise the resource. The conversion rejects unknown names in our own domain.
    """
    for container, resource in _requested(pod):
        if resource not in known and not resource.startswith(f"{driver.NAME}/") and (meant := suggest_resource(resource)):
            yield f"container {container}: the pod stays Pending unless a node advertises {resource}; did you mean {meant}?"


def explain_unconverted(pod: Document, legacy: Collection[str]) -> Iterator[str]:
    """Yields a warning for each container with a `legacy` resource. It is no error, because the former stack may serve it."""
    for container, resource in {container: resource for container, resource in _requested(pod) if resource in legacy}.items():
        yield (
            f"container {container}: the pod stays Pending unless a node advertises {resource}; to convert legacy resource "
            "names, add components/old-names (Helm: components.old-names=true)"
        )


def explain_bypassed_scheduler(pod: Document, *, converted: Collection[str], of_classes: Collection[str]) -> Iterator[str]:
    """Yields a warning for each resource that gets no claim, because the new pod bypasses the scheduler.

    `converted` are the resources that the webhook converts, and `of_classes` those that DeviceClasses serve. The conversion
    replaces `nodeName` with an affinity, but skips the mirror pod of a static pod, which kubelet runs as it was written.
    kubelet ignores an extended resource that its node does not advertise.

    Source: kubernetes pkg/kubelet/lifecycle/predicate.go, `removeMissingExtendedResources`.
    """
    requested = _requested(pod)
    shares = [(container, resource) for container, resource in requested if resource in converted and resource != short_form.GPU]
    if _MIRROR_ANNOTATION in fields.annotations(pod):
        reason = "a static pod cannot have claims; use a DaemonSet"
    elif fields.mapping(pod, "spec").get("nodeName") and not shares:
        reason = "nodeName bypasses the scheduler, which allocates it; use a nodeSelector"
    else:
        return
    for container, resource in shares or [(container, resource) for container, resource in requested if resource in of_classes]:
        yield f"container {container} starts without {resource} unless its node advertises it, because {reason}"


def _requested(pod: Document) -> list[tuple[str, str]]:
    """Returns the name of the container and of the resource for each limit that is not 0."""
    limits = (
        (container.get("name", ""), resource)
        for container in fields.containers(pod)
        for resource, amount in fields.mapping(container, "resources", "limits").items()
        if amount != "0"
    )
    return list(islice(limits, _MOST_RESOURCES))
