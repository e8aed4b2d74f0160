"""components/startup-taint on a real cluster: when a pending share is scheduled, and what dra-plugin's token may do to Nodes."""

import asyncio
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from vgpu_kube import connection
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import LABEL, NAMESPACE, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.library_image import import_library_image
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.cluster.vgpu.deployment import deployed, kubectl_vgpu, overlay
from vgpu_testkit.cluster.vgpu.pods import Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster

_KEY = "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager"
_STARTUP = {"key": _KEY, "effect": "NoSchedule"}
_FIRST = {"key": "dedicated", "value": "gpu", "effect": "PreferNoSchedule"}
_LAST = {"key": "startup-taint.cluster-autoscaler.kubernetes.io/network", "effect": "PreferNoSchedule"}
_OWN, _OTHER = "/api/v1/nodes/vgpu-node", "/api/v1/nodes/node-b"
_PODS = f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app.kubernetes.io/component=node"
_POLICY = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/vgpu-manager-startup-taint"
_LIBRARY = "libvgpu-control.so"


def _taints(cluster: Cluster) -> list[Object]:
    found: list[Object] = cluster.api.get(_OWN)["spec"].get("taints", [])
    return found


@pytest.fixture(scope="module")
def vgpu(running_cluster: Cluster, native: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[VgpuCluster]:
    """Installed on a node that has the taint already, and yielded once it is gone. The pod is Ready before that.

    The library is an external one, because dra-plugin would restore the built-in one at once.
    """
    import_library_image(running_cluster.machine)
    kustomization = overlay(tmp_path_factory.mktemp("startup") / "overlay", components=["startup-taint", "library-set"])
    running_cluster.api.patch(_OWN, {"spec": {"taints": [_STARTUP]}})
    try:
        with deployed(running_cluster, native, kustomization) as running:
            wait_until(lambda: _STARTUP not in _taints(running_cluster), "the startup taint is removed")
            yield running
    finally:
        running_cluster.api.patch(_OWN, {"spec": {"taints": None}})


def test_new_node_loses_the_taint(vgpu: VgpuCluster) -> None:
    events = "/api/v1/namespaces/default/events?fieldSelector=reason=VgpuStartupTaintRemoved"
    removed = vgpu.cluster.api.wait_for(events, lambda found: bool(found["items"]))["items"]

    assert (_taints(vgpu.cluster), [event["message"] for event in removed]) == ([], [f"removed the taint {_KEY}"])
    assert (
        vgpu.cluster.api.wait_for(_POLICY, lambda policy: "typeChecking" in policy.get("status", {}))["status"]["typeChecking"]
        == {}
    )


@pytest.fixture
def without_library(vgpu: VgpuCluster) -> Iterator[Path]:
    """The node cannot serve shares, and has the taint between two others. Yields where the library is meanwhile."""
    library = vgpu.stack.node.manager_dir / _LIBRARY
    away = library.rename(library.with_name("away"))
    try:
        wait_until(lambda: any(device.get("taints") for device in vgpu.devices()), "the shares are tainted")
        vgpu.cluster.api.patch(_OWN, {"spec": {"taints": [_FIRST, _STARTUP, _LAST]}})
        yield away
    finally:
        if away.exists():
            away.rename(library)
        vgpu.cluster.api.patch(_OWN, {"spec": {"taints": None}})
        wait_until(lambda: not any(device.get("taints") for device in vgpu.devices()), "the shares are available")


def test_pending_share_is_scheduled_only_after_the_taint_is_gone(namespace: Namespace, without_library: Path) -> None:
    cluster = namespace.vgpu.cluster
    name = namespace.create(pod(namespace.template(claim_spec(request("gpu", memory="1Gi", cores="10")))))
    namespace.wait_event(name, "untolerated taint")

    def doctor() -> str:
        return kubectl_vgpu(cluster, "doctor", expected=1)

    events = "/api/v1/namespaces/default/events?fieldSelector=reason=VgpuStartupTaintKept"
    cluster.api.wait_for(events, lambda found: any(_LIBRARY in event["message"] for event in found["items"]), timeout_s=90)
    assert "the startup taint keeps new pods off vgpu-node: GPU shares are unavailable" in doctor()
    assert "(vgpu-node: it still has the startup taint)" in kubectl_vgpu(cluster, "why", name)
    assert "nodeName" not in namespace.pods()[name]["spec"]

    without_library.rename(without_library.with_name(_LIBRARY))

    namespace.wait_running(name)
    assert _taints(cluster) == [_FIRST, _LAST]
    assert "startup taint" not in kubectl_vgpu(cluster, "doctor")


# --- the token ---


def _rejection(kubeconfig: Path, method: str, path: str, body: Object | None) -> str:
    """Why the API server rejects a dry run, or ""."""

    async def send() -> None:
        api = KubeApi(partial(connection.connect, kubeconfig, user_agent="test"))
        try:
            await api.request(method, path, query={"dryRun": "All"}, body=body)
        finally:
            await api.close()

    try:
        asyncio.run(send())
    except ApiRejected as rejected:
        return rejected.reason
    return ""


def _removal(*, metadata: Object | None = None, **spec: object) -> Object:
    """The change that is allowed, with another one."""
    return {"metadata": metadata or {}, "spec": {"taints": [_FIRST, _LAST], **spec}}


@pytest.fixture(scope="module")
def token(vgpu: VgpuCluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A kubeconfig with the token that kubelet has given to the running dra-plugin. There is a second Node with the taint."""
    cluster = vgpu.cluster
    (ours,) = cluster.api.get(_PODS)["items"]
    command = ("exec", "-n", NAMESPACE, ours["metadata"]["name"], "-c", "dra-plugin", "--", "python", "-c")
    text = kubectl(cluster, *command, "print(open('/var/run/secrets/kubernetes.io/serviceaccount/token').read())")
    cluster.api.create("/api/v1/nodes", {"metadata": {"name": "node-b"}, "spec": {"taints": [_FIRST, _STARTUP, _LAST]}})
    yield account.kubeconfig(cluster, tmp_path_factory.mktemp("token"), text.strip())
    cluster.api.delete(_OTHER)


_METADATA = "dra-plugin may not change the metadata of its node"
_SPEC = "dra-plugin may change only the taints in the spec of its node"
_TAINT = f"dra-plugin may only remove the taint {_KEY}"
_OWNER = {"apiVersion": "v1", "kind": "Node", "name": "gone", "uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"}
_PATCHES = {
    "a new label": (_removal(metadata={"labels": {"a": "b"}}), _METADATA),
    "a label removed": (_removal(metadata={"labels": {LABEL.partition("=")[0]: None}}), _METADATA),
    "all labels removed": (_removal(metadata={"labels": None}), _METADATA),
    "an annotation": (_removal(metadata={"annotations": {"a": "b"}}), _METADATA),
    "a finalizer": (_removal(metadata={"finalizers": ["example.com/keep"]}), _METADATA),
    "an owner": (_removal(metadata={"ownerReferences": [_OWNER]}), _METADATA),
    "a cordon": (_removal(unschedulable=True), _SPEC),
    "a provider ID": (_removal(providerID="example://1"), _SPEC),
    "another taint removed": (_removal(taints=[_FIRST]), _TAINT),
    "another taint removed instead": (_removal(taints=[_FIRST, _STARTUP]), _TAINT),
    "all taints removed": (_removal(taints=None), _TAINT),
    "another taint changed": (_removal(taints=[_FIRST | {"effect": "NoExecute"}, _LAST]), _TAINT),
    "another taint added": (_removal(taints=[_FIRST, _LAST, {"key": "a", "effect": "NoExecute"}]), _TAINT),
    "its effect changed": (_removal(taints=[_FIRST, _STARTUP | {"effect": "NoExecute"}, _LAST]), _TAINT),
    "only managedFields": ({"metadata": {"managedFields": [{}]}}, _TAINT),
}


@pytest.mark.usefixtures("without_library")
def test_token_may_remove_that_taint_and_change_nothing_else(token: Path) -> None:
    denied = {
        name: _rejection(token, "PATCH", _OWN, body).partition(" denied request: ")[2] for name, (body, _) in _PATCHES.items()
    }

    assert _rejection(token, "PATCH", _OWN, _removal()) == ""
    assert denied == {name: reason for name, (_, reason) in _PATCHES.items()}


@pytest.mark.usefixtures("without_library")
def test_token_may_remove_the_blocking_effect_before_the_preference(vgpu: VgpuCluster, token: Path) -> None:
    preference = _STARTUP | {"effect": "PreferNoSchedule"}
    vgpu.cluster.api.patch(_OWN, {"spec": {"taints": [_FIRST, _STARTUP, preference, _LAST]}})

    assert _rejection(token, "PATCH", _OWN, _removal(taints=[_FIRST, preference, _LAST])) == ""
    assert _rejection(token, "PATCH", _OWN, _removal(taints=[_FIRST, _STARTUP, _LAST])).endswith(_TAINT)
    assert _rejection(token, "PATCH", _OWN, _removal(taints=[preference, _LAST])).endswith(_TAINT)


def test_token_cannot_add_the_taint(token: Path) -> None:
    assert _rejection(token, "PATCH", _OWN, {"spec": {"taints": [_STARTUP]}}).endswith(_TAINT)


def test_token_cannot_remove_it_from_another_node(token: Path) -> None:
    assert _rejection(token, "PATCH", _OTHER, _removal()).endswith("dra-plugin may change only its own node")


@pytest.mark.parametrize(
    ("method", "path"), [("PATCH", f"{_OWN}/status"), ("PUT", _OWN), ("DELETE", _OWN), ("POST", "/api/v1/nodes")]
)
def test_token_has_no_other_way_to_write_a_node(token: Path, method: str, path: str) -> None:
    assert f'is forbidden: User "{account.USER}" cannot' in _rejection(token, method, path, {})


@pytest.mark.usefixtures("token")
def test_token_of_no_pod_changes_no_node(vgpu: VgpuCluster, tmp_path: Path) -> None:
    free = account.kubeconfig(vgpu.cluster, tmp_path, account.token(vgpu.cluster))

    assert _rejection(free, "PATCH", _OTHER, _removal()).endswith("dra-plugin needs the token of a pod that runs on a node")
