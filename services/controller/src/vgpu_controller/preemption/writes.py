"""The requests with which preemption changes pods and nodes. components/preemption/admission.yaml allows only these."""

from __future__ import annotations

import secrets
from contextlib import suppress

from vgpu_controller.events import pod_event
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_kube import fields
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiConflict, ApiNotFound
from vgpu_kube.scheduling import holds

_CONFLICT_RETRIES = 5


async def add_toleration(api: KubeApi, pod: Pod, value: str, effect: str) -> Document:
    """Appends the toleration for a hold, unless the pod has changed since it was read."""
    document = pod.document or {}
    ours = {"key": holds.KEY, "operator": "Equal", "value": value, "effect": effect}
    body = {
        "metadata": {"resourceVersion": document["metadata"]["resourceVersion"]},
        "spec": {"tolerations": [*fields.sequence(document, "spec", "tolerations"), ours]},
    }
    return await api.request("PATCH", _path(pod), body=body)


async def set_hold(api: KubeApi, name: str, value: str | None) -> Document:
    """Gives the node a hold with this value, or none. It keeps the taints that other clients write meanwhile."""
    for _ in range(_CONFLICT_RETRIES):
        with suppress(ApiConflict):
            return await _patch_taints(api, name, value)
    return await _patch_taints(api, name, value)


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
    severity = "Normal" if reason == holds.REASON_PREEMPTING else "Warning"
    event = {
        "metadata": {"name": f"{pod.name[:200].rstrip('.-')}.{secrets.token_hex(8)}"},
        **pod_event(pod, severity=severity, reason=reason, message=message, now=api.now()),
        "count": 1,
    }
    await api.request("POST", f"/api/v1/namespaces/{pod.namespace}/events", body=event)


async def _patch_taints(api: KubeApi, name: str, value: str | None) -> Document:
    node = await api.request("GET", f"/api/v1/nodes/{name}")
    taints = [taint for taint in fields.sequence(node, "spec", "taints") if taint["key"] != holds.KEY]
    if value is not None:
        taints.append({"key": holds.KEY, "value": value, "effect": "NoSchedule", "timeAdded": _now(api)})
    body = {"metadata": {"resourceVersion": node["metadata"]["resourceVersion"]}, "spec": {"taints": taints}}
    return await api.request("PATCH", f"/api/v1/nodes/{name}", body=body)


def _path(pod: Pod) -> str:
    return f"/api/v1/namespaces/{pod.namespace}/pods/{pod.name}"


def _now(api: KubeApi) -> str:
    return api.now().strftime("%Y-%m-%dT%H:%M:%SZ")
