"""Kubernetes objects for the tests of the webhook's handlers. Namespaced objects are in the namespace `lab`."""

import uuid
from typing import Any

from vgpu_testkit.webhook.slices import DRIVER, Object
from vgpu_webhook.admission import Review


def metadata(name: str) -> Object:
    return {"namespace": "lab", "name": name, "uid": str(uuid.uuid5(uuid.NAMESPACE_DNS, name))}


def devices(device_class: str = "vgpu-manager", *, selector: str = "", count: int = 1, **capacity: str) -> Object:
    """The `exactly` of a request, or one of its alternatives."""
    return {
        "deviceClassName": device_class,
        "allocationMode": "ExactCount",
        "count": count,
        "capacity": {"requests": capacity},
        "selectors": [{"cel": {"expression": selector}}] if selector else [],
    }


def claim(name: str = "gpus", /, **requests: Object | list[Object]) -> Object:
    """A ResourceClaim. A list holds the alternatives of a request, which are named `option-0`, `option-1` and so on."""
    entries = [
        {"name": request, "firstAvailable": [{"name": f"option-{i}", **option} for i, option in enumerate(wanted)]}
        if isinstance(wanted, list)
        else {"name": request, "exactly": wanted}
        for request, wanted in requests.items()
    ]
    return {"metadata": metadata(name), "spec": {"devices": {"requests": entries}}}


def template_of(document: Object) -> Object:
    return {"metadata": document["metadata"], "spec": {"spec": document["spec"]}}


def allocated(document: Object, results: dict[str, str], *pods: str, node: str = "node-a") -> Object:
    """The claim with a device for each request, reserved for these pods."""
    entries = [{"request": request, "driver": DRIVER, "pool": node, "device": device} for request, device in results.items()]
    reserved = [{"resource": "pods", "name": name, "uid": metadata(name)["uid"]} for name in pods]
    return {**document, "status": {"allocation": {"devices": {"results": entries}}, "reservedFor": reserved}}


def container(name: str = "main", *, request: str = "", **fields: Any) -> Object:
    """A container that uses the pod's claim, or one request of it."""
    return {"name": name, "resources": {"claims": [{"name": "gpu"} | ({"request": request} if request else {})]}, **fields}


def pod(*containers: Object, name: str = "train", **spec: Any) -> Object:
    """A pod that references the claim `gpus`."""
    claims = [{"name": "gpu", "resourceClaimName": "gpus"}]
    return {"metadata": metadata(name), "spec": {"containers": list(containers), "resourceClaims": claims, **spec}}


def webhook_configuration(*subjects: str, name: str = "vgpu-manager") -> Object:
    """As `kubectl apply` leaves it: without a CA bundle and without secret paths."""
    client = {"service": {"namespace": "vgpu-manager", "name": "vgpu-webhook"}}
    return {
        "metadata": {"name": name},
        "webhooks": [{"name": f"{subject}.{DRIVER}", "clientConfig": client} for subject in subjects],
    }


def creation(resource: str, document: Object, *, is_dry_run: bool = False) -> Review:
    return Review(uid="1", resource=resource, operation="CREATE", namespace="lab", object=document, is_dry_run=is_dry_run)


def update(resource: str, old: Object, new: Object) -> Review:
    return Review(uid="1", resource=resource, operation="UPDATE", namespace="lab", object=new, old_object=old)
