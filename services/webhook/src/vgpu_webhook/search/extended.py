"""The claim that the scheduler generates for a pod's extended resources. Pure.

Source: kubernetes, pkg/scheduler/framework/plugins/dynamicresources/extendeddynamicresources.go
"""

from __future__ import annotations

from collections.abc import Iterable

from vgpu_kube.scheduling.resources import pod_requests
from vgpu_webhook.admission import Document

_IMPLICIT = "deviceclass.resource.kubernetes.io/"


def extended_claim(pod: Document, classes: Iterable[Document]) -> Document:
    """Its spec: one request for each container and resource that a DeviceClass serves.

    Init containers reuse the devices of later containers, so they add only what exceeds those.
    """
    names: dict[str, str] = {}
    for one in classes:
        name = one["metadata"]["name"]
        names |= {f"{_IMPLICIT}{name}": name, one["spec"]["extendedResourceName"]: name}
    counts = [pod_requests({"spec": {"containers": [one]}}) for one in pod["spec"].get("containers") or ()]
    rest = {name: count - sum(one.get(name, 0) for one in counts) for name, count in pod_requests(pod).items()}
    wanted = [(name, int(count)) for one in (rest, *counts) for name, count in sorted(one.items()) if name in names and count > 0]
    return {
        "devices": {"requests": [{"name": "", "exactly": {"deviceClassName": names[name], "count": n}} for name, n in wanted]}
    }
