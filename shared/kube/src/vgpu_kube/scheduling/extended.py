"""The claim that the scheduler generates for a pod's extended resources. Pure.

Source: kubernetes, pkg/scheduler/framework/plugins/dynamicresources/extendeddynamicresources.go
"""

from collections.abc import Iterable

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.resources import pod_requests

_IMPLICIT = "deviceclass.resource.kubernetes.io/"


def classes_by_resource(classes: Iterable[Document]) -> dict[str, str]:
    """Returns the name of the DeviceClass that serves each extended resource, including each class's implicit one.

    Of several classes with one resource, the scheduler uses the newest, and then the first by name.
    """
    names: dict[str, str] = {}
    by_name = sorted(classes, key=lambda device_class: device_class["metadata"]["name"], reverse=True)
    for device_class in sorted(by_name, key=lambda device_class: device_class["metadata"].get("creationTimestamp") or ""):
        name = device_class["metadata"]["name"]
        names[f"{_IMPLICIT}{name}"] = name
        if resource := fields.mapping(device_class, "spec").get("extendedResourceName"):
            names[resource] = name
    return names


def extended_claim(pod: Document, classes: Iterable[Document]) -> Document:
    """Returns the claim's spec, with one request for each container and resource that a DeviceClass serves.

    Init containers reuse the devices of later containers, so they add only what exceeds those.
    """
    names = classes_by_resource(classes)
    counts = [pod_requests({"spec": {"containers": [container]}}) for container in pod["spec"].get("containers") or ()]
    rest = {name: count - sum(amounts.get(name, 0) for amounts in counts) for name, count in pod_requests(pod).items()}
    wanted = [
        (name, int(count))
        for amounts in (rest, *counts)
        for name, count in sorted(amounts.items())
        if name in names and count > 0
    ]
    return {
        "devices": {"requests": [{"name": "", "exactly": {"deviceClassName": names[name], "count": n}} for name, n in wanted]}
    }
