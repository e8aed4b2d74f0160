"""Finds the controller whose template decides the size of a pod's replacements."""

from __future__ import annotations

from dataclasses import replace
from urllib.parse import quote

from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.output.advice.changes import Controller, LastingChange, plan_change, with_flags
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound

_ROOTS = {
    ("v1", "ReplicationController"): "/api/v1",
    **{("apps/v1", kind): "/apis/apps/v1" for kind in ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")},
    **{("batch/v1", kind): "/apis/batch/v1" for kind in ("CronJob", "Job")},
}
_MOST_LEVELS = 3  # such as ReplicaSet, Deployment and an operator's resource. Owner references can form a cycle.


def find_lasting_change(
    api: Api, pod: Object, container: str, *, memory_bytes: int | None = None, cores_percent: int | None = None
) -> LastingChange:
    """The amounts are totals per GPU. None leaves one unchanged."""
    change = plan_change(pod, find_controller(api, pod), container, memory_bytes=memory_bytes, cores_percent=cores_percent)
    return replace(change, command=with_flags(change.command, api.kubectl_flags))


def find_controller(api: Api, pod: Object) -> Controller | None:
    """The topmost controller that the user can identify. None for a bare pod."""
    found, owned = None, pod
    for _ in range(_MOST_LEVELS):
        if (owner := owner_of(owned)) is None:
            break
        document = _read(api, pod["metadata"]["namespace"], owner)
        found = Controller(kind=owner["kind"], name=owner["name"], document=document)
        if document is None:
            break
        owned = document
    return found


def owner_of(document: Object) -> Object | None:
    """The reference to the object's controller."""
    return next((one for one in document["metadata"].get("ownerReferences") or () if one.get("controller")), None)


def _read(api: Api, namespace: str, owner: Object) -> Object | None:
    root = _ROOTS.get((owner.get("apiVersion", ""), owner["kind"]))
    if root is None:
        return None
    try:
        found = api.get(f"{root}/namespaces/{namespace}/{owner['kind'].lower()}s/{quote(owner['name'], safe='')}")
    except (Forbidden, NotFound):
        return None
    return found if found["metadata"].get("uid") == owner.get("uid") else None
