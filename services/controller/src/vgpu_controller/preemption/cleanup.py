"""Removes holds that no controller will continue."""

from contextlib import suppress

import structlog

from vgpu_controller.preemption import writes
from vgpu_kube import fields
from vgpu_kube.cluster.served import find_served
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiNotFound
from vgpu_kube.optional_apis import TAINT_RULES
from vgpu_kube.scheduling import holds

_log = structlog.get_logger()

_CONTROLLERS = "app.kubernetes.io/name=vgpu-manager,app.kubernetes.io/component=controller"
_ENABLED = {"name": "VGPU_PREEMPTION", "value": "true"}


async def release_all(api: KubeApi) -> None:
    """Removes the taints of all nodes, and the rules of all GPUs.

    Raises:
        ApiUnavailable, ApiRejected: a hold may remain.
    """
    await _release_nodes(api)
    if path := await find_served(api, TAINT_RULES):
        listed = [holds.read_rule(rule) async for page in api.pages(path) for rule in page.get("items") or ()]
        rules = list(filter(None, listed))
        for rule in rules:
            await writes.release_rule(api, path, rule)
        for node in sorted({rule.node for rule in rules}):
            _log.info("GPUs released", resource=f"node/{node}")


async def leave(api: KubeApi, *, namespace: str, own_pod: str) -> None:
    """Removes the taints of all nodes before the controller exits, unless another pod of it will continue the holds.

    The rules always stay. They close no node, and Kubernetes deletes them with the component.

    Raises:
        ApiUnavailable, ApiRejected: a taint may remain.
    """
    pods = await api.request("GET", f"/api/v1/namespaces/{namespace}/pods", query={"labelSelector": _CONTROLLERS})
    if not any(pod["metadata"]["name"] != own_pod and _will_preempt(pod) for pod in pods.get("items") or ()):
        await _release_nodes(api)


def _will_preempt(pod: Document) -> bool:
    has_ended = "deletionTimestamp" in pod["metadata"] or fields.status(pod).get("phase") in ("Succeeded", "Failed")
    is_enabled = any(_ENABLED in fields.sequence(container, "env") for container in fields.containers(pod))
    return is_enabled and bool(pod["spec"].get("nodeName")) and not has_ended


async def _release_nodes(api: KubeApi) -> None:
    async for page in api.pages("/api/v1/nodes"):
        for name in (node["metadata"]["name"] for node in page.get("items") or () if holds.hold_taint(node)):
            with suppress(ApiNotFound):
                await writes.set_hold(api, name, None)
                _log.info("node released", resource=f"node/{name}")
