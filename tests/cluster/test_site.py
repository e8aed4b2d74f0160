"""The driver works in another namespace with site settings, and its admission policies and webhook still apply."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu import deployment
from vgpu_testkit.cluster.vgpu.services import SLICES

_NAMESPACE = "site-gpus"
_REGISTRY = "registry.example.com/site/"
_SETTINGS = """
apiVersion: manager.nvidia.com/v1
kind: SiteSettings
metadata: {name: site}
imageRegistry: registry.example.com/site
imagePullSecrets: [{name: registry-credentials}]
managerDir: /etc/vgpu-manager/moved
runtimeClassName: site-gpu
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: site, operator: Exists}]
"""
_AS_DRA_PLUGIN = f"--as=system:serviceaccount:{_NAMESPACE}:vgpu-manager"


def _overlay(folder: Path) -> Path:
    path = deployment.overlay(folder, components=["gpu-hotplug", "site"]) / "kustomization.yaml"
    document = json.loads(path.read_text())
    rename = {
        "target": {"kind": "RuntimeClass", "name": "nvidia"},
        "patch": "- {op: replace, path: /metadata/name, value: site-gpu}",
    }
    document["resources"].append("site.yaml")
    document |= {"namespace": _NAMESPACE, "patches": [rename], "replicas": [{"name": "vgpu-webhook", "count": 1}]}
    path.write_text(json.dumps(document))
    (folder / "site.yaml").write_text(_SETTINGS)
    return folder


@pytest.fixture(scope="module")
def site(running_cluster: Cluster, native: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The node is tainted and lacks our label, and there is no RuntimeClass `nvidia`."""
    cluster, overlay = running_cluster, str(_overlay(tmp_path_factory.mktemp("site") / "overlay"))
    with deployment.gpu_node(cluster, native), ExitStack() as undo:
        for image in {word for word in kubectl(cluster, "kustomize", overlay).split() if word.startswith(_REGISTRY)}:
            cluster.containerd.tag_image(image.replace(_REGISTRY, "docker.io/library/"), image)
        kubectl(cluster, "taint", "node", cluster.node_name, "site=gpu:NoSchedule")
        undo.callback(kubectl, cluster, "taint", "node", cluster.node_name, "site-")
        undo.callback(cluster.api.delete, "/api/v1/namespaces/default/events?fieldSelector=reportingComponent%3Dvgpu-dra-plugin")
        undo.callback(kubectl, cluster, "delete", "--ignore-not-found", "-k", overlay)
        # The self-test's pod needs the driver to terminate.
        undo.callback(kubectl, cluster, "delete", "jobs,resourceclaims", "--all", "--cascade=foreground", "-n", _NAMESPACE)
        kubectl(cluster, "apply", "-k", overlay)
        kubectl(cluster, "rollout", "status", "daemonsets,deployments", "-n", _NAMESPACE, "--timeout=240s")
        wait_until(lambda: _publishes_shares(cluster), "the node publishes shares")
        yield cluster


def _publishes_shares(cluster: Cluster) -> bool:
    slices = [
        resource_slice["spec"]
        for resource_slice in cluster.api.get(f"{SLICES}?fieldSelector=spec.nodeName%3D{cluster.node_name}")["items"]
    ]
    shares = [device for spec in slices for device in spec.get("devices", ()) if device["name"].startswith("vgpu-")]
    return any(not share.get("taints") for share in shares) and len(slices) == slices[0]["pool"]["resourceSliceCount"]


def _denial(cluster: Cluster, folder: Path, document: Object, *arguments: str) -> str:
    """Why the API server would not create the object, or ""."""
    (folder / "object.json").write_text(json.dumps(document | {"metadata": {"name": "site"}}))
    try:
        kubectl(cluster, "create", "--dry-run=server", "--validate=false", "-f", str(folder / "object.json"), *arguments)
    except KubectlFailed as failure:
        return str(failure)
    return ""


def test_the_selftest_passes(site: Cluster) -> None:
    assert f"runs on {site.node_name}" in deployment.kubectl_vgpu(site, "selftest")


def test_policies_restrict_only_dra_plugin(site: Cluster, tmp_path: Path) -> None:
    spec = {"driver": "manager.nvidia.com", "nodeName": "b", "pool": {"name": "b", "generation": 1, "resourceSliceCount": 1}}
    written: dict[str, Object] = {
        "vgpu-manager-slices": {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceSlice", "spec": spec},
        "vgpu-manager-events": {"apiVersion": "v1", "kind": "Event", "involvedObject": {"kind": "Node", "name": "b"}},
    }

    wait_until(
        lambda: all(policy in _denial(site, tmp_path, document, _AS_DRA_PLUGIN) for policy, document in written.items()),
        "both policies deny dra-plugin's account",
    )
    assert [_denial(site, tmp_path, document) for document in written.values()] == ["", ""]


def test_pod_with_only_the_runtime_class_is_kept_off_the_selected_nodes(site: Cluster) -> None:
    spec = {"runtimeClassName": "site-gpu", "containers": [{"name": "main", "image": "any"}]}

    def affinity(namespace: str) -> str:
        pod = site.api.create(f"/api/v1/namespaces/{namespace}/pods?dryRun=All", {"metadata": {"name": "class"}, "spec": spec})
        return str(pod["spec"].get("affinity", ""))

    wait_until(lambda: "NotIn" in affinity("default"), "the policy changes the pod")
    assert "manager.nvidia.com/vgpu" not in affinity("default")
    assert affinity(_NAMESPACE) == ""


def test_the_webhook_validates_claims_except_in_its_namespace(site: Cluster, tmp_path: Path) -> None:
    claim = yaml.safe_load("""
        apiVersion: resource.k8s.io/v1
        kind: ResourceClaim
        spec:
          devices:
            requests: [{name: gpu, exactly: {deviceClassName: vgpu-manager}}]
            config: [{opaque: {driver: manager.nvidia.com, parameters: {kind: Unknown}}}]
    """)

    wait_until(lambda: '"claims.manager.nvidia.com" denied' in _denial(site, tmp_path, claim), "the webhook denies the claim")
    assert _denial(site, tmp_path, claim, "-n", _NAMESPACE) == ""
