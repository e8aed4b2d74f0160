"""The requests with which preemption changes the cluster. components/preemption/admission.yaml allows only these."""

import hashlib
import secrets
from contextlib import suppress

from vgpu_controller.events import pod_event
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_kube import fields
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiConflict, ApiNotFound
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.devices import DeviceId
from vgpu_kube.scheduling.holds import HoldRule

_CONFLICT_RETRIES = 5
_RBAC = "rbac.authorization.k8s.io/v1"


async def add_toleration(api: KubeApi, pod: Pod, value: str, effect: str) -> Document:
    """Appends the toleration for a hold, unless the pod has changed since it was read."""
    return await api.request("PATCH", _path(pod), body=_toleration_patch(pod, value, effect))


async def set_hold(api: KubeApi, name: str, value: str | None) -> Document:
    """Gives the node a hold with this value, or none. It keeps the taints that other clients write meanwhile."""
    for _ in range(_CONFLICT_RETRIES):
        with suppress(ApiConflict):
            return await _patch_taints(api, name, value)
    return await _patch_taints(api, name, value)


async def read_rule_owner(api: KubeApi) -> Document:
    """Returns the owner reference by which Kubernetes deletes a rule with the component."""
    role = await api.request("GET", f"/apis/{_RBAC}/clusterroles/{holds.RULE_OWNER}")
    return {"apiVersion": _RBAC, "kind": "ClusterRole", "name": holds.RULE_OWNER, "uid": role["metadata"]["uid"]}


async def ensure_rule(api: KubeApi, path: str, pod: Pod, device: DeviceId, owner: Document) -> Document:
    """Creates the DeviceTaintRule that holds a device for the pod. Returns {} if it exists. `path` is that of all rules."""
    digest = hashlib.sha256(f"{device.pool}/{device.device}".encode()).hexdigest()[:10]  # A node's name can be too long.
    name = f"{holds.RULE_PREFIX}{pod.uid}-{digest}{'' if device.device else '-all'}"
    spec = {
        "deviceSelector": {field: value for field, value in device._asdict().items() if value},
        "taint": {"key": holds.KEY, "value": pod.uid, "effect": "NoSchedule", "timeAdded": _now(api)},
    }
    with suppress(ApiConflict):
        return await api.request("POST", path, body={"metadata": {"name": name, "ownerReferences": [owner]}, "spec": spec})
    return {}


async def release_rule(api: KubeApi, path: str, rule: HoldRule) -> None:
    """Deletes a DeviceTaintRule, unless it is gone."""
    with suppress(ApiNotFound):
        await api.request("DELETE", f"{path}/{rule.name}")


async def is_waiting(api: KubeApi, pod: Pod) -> bool:
    """Returns whether the pod still exists, and is neither bound to a node nor being deleted."""
    try:
        stored = await api.request("GET", _path(pod))
    except ApiNotFound:
        return False
    metadata = stored["metadata"]
    return metadata["uid"] == pod.uid and "deletionTimestamp" not in metadata and not stored["spec"].get("nodeName")


async def check_handover(api: KubeApi, pod: Pod, node: str) -> None:
    """Raises ApiRejected if the API server would deny the pod's toleration or the node's taint."""
    value, dry_run = secrets.token_hex(8), {"dryRun": "All"}
    with suppress(ApiConflict):
        await api.request("PATCH", _path(pod), query=dry_run, body=_toleration_patch(pod, value, "NoSchedule"))
    with suppress(ApiConflict):
        await api.request("PATCH", f"/api/v1/nodes/{node}", query=dry_run, body=await _taints_patch(api, node, value))


async def check_deletion(api: KubeApi, victim: Pod) -> None:
    """Raises ApiRejected if the API server would deny the pod's deletion."""
    with suppress(ApiNotFound):
        await api.request("DELETE", _path(victim), body={"preconditions": {"uid": victim.uid}, "dryRun": ["All"]})


async def delete(api: KubeApi, victim: Pod, message: str) -> Document:
    """Sets the condition DisruptionTarget, and deletes the pod with its own grace period."""
    pod = await api.request("GET", _path(victim))
    others = [entry for entry in fields.sequence(pod, "status", "conditions") if entry["type"] != "DisruptionTarget"]
    ours = {"type": "DisruptionTarget", "status": "True", "reason": holds.REASON_PREEMPTED, "message": message}
    body = {
        "metadata": {"uid": victim.uid, "resourceVersion": pod["metadata"]["resourceVersion"]},
        "status": {"conditions": [*others, {**ours, "lastTransitionTime": _now(api)}]},
    }
    if pod["metadata"]["uid"] != victim.uid:
        raise ApiNotFound(f"GET {_path(victim)}", status=404, reason="another pod has its name")
    await api.request("PATCH", f"{_path(victim)}/status", body=body)
    return await api.request("DELETE", _path(victim), body={"preconditions": {"uid": victim.uid}})


async def create_event(api: KubeApi, pod: Pod, reason: str, message: str) -> None:
    """Creates an Event about the pod."""
    severity = "Normal" if reason == holds.REASON_PREEMPTING else "Warning"
    event = {
        "metadata": {"name": f"{pod.name[:200].rstrip('.-')}.{secrets.token_hex(8)}"},
        **pod_event(pod, severity=severity, reason=reason, message=message, now=api.now()),
        "count": 1,
    }
    await api.request("POST", f"/api/v1/namespaces/{pod.namespace}/events", body=event)


def _toleration_patch(pod: Pod, value: str, effect: str) -> Document:
    document = pod.document or {}
    ours = {"key": holds.KEY, "operator": "Equal", "value": value, "effect": effect}
    return {
        "metadata": {"resourceVersion": document["metadata"]["resourceVersion"]},
        "spec": {"tolerations": [*fields.sequence(document, "spec", "tolerations"), ours]},
    }


async def _patch_taints(api: KubeApi, name: str, value: str | None) -> Document:
    return await api.request("PATCH", f"/api/v1/nodes/{name}", body=await _taints_patch(api, name, value))


async def _taints_patch(api: KubeApi, name: str, value: str | None) -> Document:
    node = await api.request("GET", f"/api/v1/nodes/{name}")
    taints = [taint for taint in fields.sequence(node, "spec", "taints") if not holds.is_hold(taint)]
    if value is not None:
        taints.append({"key": holds.KEY, "value": value, "effect": "NoSchedule", "timeAdded": _now(api)})
    return {"metadata": {"resourceVersion": node["metadata"]["resourceVersion"]}, "spec": {"taints": taints}}


def _path(pod: Pod) -> str:
    return f"/api/v1/namespaces/{pod.namespace}/pods/{pod.name}"


def _now(api: KubeApi) -> str:
    return api.now().strftime("%Y-%m-%dT%H:%M:%SZ")
