"""The components for the GPU Operator and for distributions reach all our pods."""

import json
import re
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_dra.config import parse_config

pytestmark = pytest.mark.render

ROOT = Path(__file__).parents[2]
EVERY_POD = ("library-set", "device-plugin", "mps", "shared-loads", "without-nri")
GPU_CLIENTS = ("vgpu-manager", "vgpu-monitor", "vgpu-device-plugin", "vgpu-mps")

Object = dict[str, Any]


@pytest.fixture
def overlay(tmp_path: Path) -> Path:
    """The folder of a user's overlay, with our manifests in `vgpu`."""
    shutil.copytree(ROOT / "deploy/kustomize", tmp_path / "vgpu")
    return tmp_path


def _render(overlay: Path, components: Iterable[str], *, on: str = "overlays/production", **fields: Any) -> list[Object]:
    document = {"resources": [f"vgpu/{on}"], "components": [f"vgpu/components/{name}" for name in components], **fields}
    (overlay / "kustomization.yaml").write_text(json.dumps(document))
    outcome = subprocess.run([ROOT / "deploy/render.sh", overlay], capture_output=True, text=True, check=False)
    assert outcome.returncode == 0, outcome.stderr
    assert "$patch" not in outcome.stdout
    assert "vgpu-node-paths" not in outcome.stdout
    objects = list(yaml.load_all(outcome.stdout, yaml.CSafeLoader))
    for pod in _pods(objects).values():
        containers = (*pod.get("initContainers", ()), *pod["containers"])
        assert {m["name"] for c in containers for m in c.get("volumeMounts", ())} == {v["name"] for v in pod["volumes"]}
    return objects


def _pods(objects: list[Object]) -> dict[str, Object]:
    return {
        manifest["metadata"]["name"]: manifest["spec"]["template"]["spec"]
        for manifest in objects
        if manifest["kind"] == "DaemonSet"
    }


def _env(pod: Object) -> dict[str, str]:
    return {
        variable["name"]: variable["value"] for variable in pod["containers"][0]["env"] if "$(" not in variable.get("value", "$(")
    }


def _mounts(pod: Object, word: str = "") -> dict[str, str]:
    """The host paths with this word, and where the first container has each."""
    host = {volume["name"]: volume["hostPath"]["path"] for volume in pod["volumes"] if "hostPath" in volume}
    mounts = pod["containers"][0]["volumeMounts"]
    return {host[m["name"]]: m["mountPath"] for m in mounts if m["name"] in host and word in host[m["name"]]}


def _host_paths(objects: list[Object]) -> set[str]:
    return {volume["hostPath"]["path"] for pod in _pods(objects).values() for volume in pod["volumes"] if "hostPath" in volume}


def _guarded(objects: list[Object]) -> list[str]:
    (expression,) = [
        v["expression"] for manifest in objects for v in manifest.get("spec", {}).get("variables", ()) if v["name"] == "private"
    ]
    return re.findall("'([^']+)'", expression.replace("' + '", ""))


def _privileged(pods: dict[str, Object]) -> set[str]:
    return {c["name"] for pod in pods.values() for c in pod["containers"] if c["securityContext"].get("privileged")}


def test_gpu_operator_gives_every_gpu_client_the_driver_container_and_the_upgrade_label(overlay: Path) -> None:
    objects = _render(overlay, [*EVERY_POD, "gpu-operator"])

    pods = _pods(objects)
    follows = {"name": "operator-run", "mountPath": "/run/nvidia", "readOnly": True, "mountPropagation": "HostToContainer"}
    for pod in (pods[name] for name in GPU_CLIENTS):
        assert pod["nodeSelector"] == {"manager.nvidia.com/vgpu": "true", "nvidia.com/gpu.deploy.client": "true"}
        assert follows in pod["containers"][0]["volumeMounts"]
        assert {value for name, value in _env(pod).items() if name.endswith("DRIVER_ROOT")} == {"/run/nvidia/driver"}
    assert _host_paths(objects) & {"/dev", "/usr", "/etc/OpenCL", "/etc/vulkan"} == set()
    assert _privileged(pods) == {"mps"}
    assert _env(pods["vgpu-manager"])["VGPU_EVICT_FOR_DRIVER_UPGRADE"] == "true"


def test_no_hook_or_probe_needs_the_runtime_handler_that_the_toolkit_removes(overlay: Path) -> None:
    pods = _pods(_render(overlay, ["library-set", "device-plugin", "mps", "shared-loads", "gpu-operator"]))

    assert [name for name, pod in pods.items() if '"exec":' in json.dumps(pod)] == []


@pytest.mark.parametrize(
    ("components", "privileged"),
    [
        (["gpu-operator", "without-nvidia-runtime"], {"dra-plugin", "monitor", "device-plugin", "mps"}),
        (["gke-cos"], {"dra-plugin", "monitor", "device-plugin", "mps"}),
        (["default-nvidia-runtime"], {"mps"}),
    ],
)
def test_no_pod_names_a_runtime_class_that_the_cluster_lacks(overlay: Path, components: list[str], privileged: set[str]) -> None:
    pods = _pods(_render(overlay, [*EVERY_POD, *components]))

    assert [name for name, pod in pods.items() if "runtimeClassName" in pod] == []
    assert _privileged(pods) == privileged


@pytest.mark.parametrize("component", ["gpu-operator", "k0s", "talos", "gke-cos", "default-nvidia-runtime"])
@pytest.mark.parametrize(("on", "pod"), [("base", "vgpu-manager"), ("overlays/device-plugin-only", "vgpu-device-plugin")])
def test_a_component_needs_no_optional_pod(overlay: Path, component: str, on: str, pod: str) -> None:
    assert list(_pods(_render(overlay, [component], on=on))) == [pod]


@pytest.mark.parametrize(
    ("component", "root"), [("k0s", "/var/lib/k0s/kubelet"), ("microk8s", "/var/snap/microk8s/common/var/lib/kubelet")]
)
def test_kubelets_directory_has_the_same_path_on_the_host_and_in_our_pods(overlay: Path, component: str, root: str) -> None:
    objects = _render(overlay, [*EVERY_POD, "gpu-operator", component])

    pods = _pods(objects)
    needed = [f"{root}/{name}" for name in ("plugins/manager.nvidia.com", "plugins_registry", "pod-resources")]
    config = parse_config(["--node-name=a", "--pod-uid=11111111-8f0a-4f57-9d0e-6a6d1b2c7e10"], _env(pods["vgpu-manager"]))
    assert str(config.kubelet_dir) == _env(pods["vgpu-monitor"])["VGPU_KUBELET_DIR"] == root
    assert _mounts(pods["vgpu-manager"], "kubelet") == {path: path for path in needed}
    assert _mounts(pods["vgpu-monitor"], "kubelet") == {needed[2]: needed[2]}
    assert list(_mounts(pods["vgpu-device-plugin"], "kubelet")) == ["/var/lib/kubelet/device-plugins"]
    assert _guarded(objects)[:3] == ["/etc/vgpu-manager/", f"{root}/plugins/", f"{root}/plugins_registry/"]


@pytest.mark.parametrize(
    ("component", "root"), [("talos", "/var/lib/vgpu-manager"), ("gke-cos", "/home/kubernetes/bin/vgpu-manager")]
)
def test_nothing_is_created_in_the_etc_of_an_immutable_node(overlay: Path, component: str, root: str) -> None:
    objects = _render(overlay, [*EVERY_POD, component])

    paths = {path for path in _host_paths(objects) if path.startswith(("/etc", root))}
    existing = {"/etc/vulkan"} if component == "talos" else set()  # from the system extension of NVIDIA's toolkit
    assert paths == {root, f"{root}/skeleton/watcher", *existing}
    assert _env(_pods(objects)["vgpu-manager"])["VGPU_HOST_MANAGER_DIR"] == root
    assert _guarded(objects)[0] == f"{root}/"


def test_gke_has_the_driver_in_its_own_directory_and_the_device_nodes_in_dev(overlay: Path) -> None:
    pods, root = _pods(_render(overlay, [*EVERY_POD, "gke-cos"])), "/home/kubernetes/bin/nvidia"

    assert [_mounts(pods[name], root) for name in GPU_CLIENTS] == [{root: "/driver-root"}] * 4
    assert _env(pods["vgpu-manager"])["VGPU_HOST_DRIVER_ROOT"] == root
    assert _env(pods["vgpu-device-plugin"]).items() >= {"NVIDIA_DRIVER_ROOT": root, "NVIDIA_DEV_ROOT": "/"}.items()


@pytest.mark.parametrize(("components", "port"), [([], 9443), (["gke-cos"], 10250)])
def test_on_gke_the_webhook_listens_on_a_port_that_the_firewall_allows(overlay: Path, components: list[str], port: int) -> None:
    (deployment,) = (manifest for manifest in _render(overlay, components) if manifest["kind"] == "Deployment")
    (webhook,) = deployment["spec"]["template"]["spec"]["containers"]

    assert webhook["ports"] == [{"name": "reviews", "containerPort": port}, {"name": "http-webhook", "containerPort": 9406}]
    assert webhook["env"][:2] == [
        {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
        {"name": "VGPU_WEBHOOK_LISTEN", "value": f"$(POD_IP):{port}"},
    ]


def test_every_webhook_configuration_opts_out_of_the_admissions_enforcer_of_aks(overlay: Path) -> None:
    objects = _render(overlay, ["old-names"])

    annotations = [
        manifest["metadata"]["annotations"] for manifest in objects if manifest["kind"].endswith("WebhookConfiguration")
    ]
    assert annotations == [{"admissions.enforcer/disabled": "true"}] * 4


def test_the_directory_components_read_a_config_map_of_the_user(overlay: Path) -> None:
    paths = {
        "name": "vgpu-node-paths",
        "options": {"annotations": {"config.kubernetes.io/local-config": "true"}},
        "literals": ["kubeletDir=/data/kubelet", "driverRoot=/opt/nvidia", "managerDir=/var/lib/vgpu-manager"],
    }

    objects = _render(overlay, ["kubelet-dir", "driver-root", "manager-dir"], configMapGenerator=[paths])

    assert _host_paths(objects) >= {"/data/kubelet/plugins_registry", "/opt/nvidia", "/var/lib/vgpu-manager"}


def test_shares_can_be_kept_to_compute(overlay: Path) -> None:
    pod = _pods(_render(overlay, ["compute-only-shares"]))["vgpu-manager"]

    assert _env(pod)["VGPU_SHARE_DRIVER_CAPABILITIES"] == "compute,utility"


@pytest.mark.parametrize(
    ("components", "stop_overruns", "borrowing"),
    [
        (["stop-overruns"], "true", None),
        (["borrowing"], None, "true"),
        (["stop-overruns", "borrowing", "driver-memory-limits"], "true", "true"),
    ],
)
def test_components_that_kill_add_their_flag_and_a_writable_cgroup_mount_but_no_capability(
    overlay: Path, components: list[str], stop_overruns: str | None, borrowing: str | None
) -> None:
    pod = _pods(_render(overlay, components))["vgpu-manager"]

    dra = next(container for container in pod["containers"] if container["name"] == "dra-plugin")
    assert (_env(pod).get("VGPU_STOP_OVERRUNS"), _env(pod).get("VGPU_BORROWING")) == (stop_overruns, borrowing)
    assert {"name": "cgroup", "mountPath": "/sys/fs/cgroup"} in dra["volumeMounts"]
    assert dra["securityContext"]["capabilities"] == {"drop": ["ALL"], "add": ["KILL"]}


def _quotas(objects: list[Object]) -> dict[str, str]:
    return {
        manifest["metadata"]["name"]: manifest["spec"]["hard"]["pods"]
        for manifest in objects
        if manifest["kind"] == "ResourceQuota"
    }


@pytest.mark.parametrize("on", ["base", "overlays/production", "overlays/device-plugin-only"])
def test_the_quota_has_one_name_and_a_patch_finds_it(overlay: Path, on: str) -> None:
    metadata = {"name": "vgpu-manager-critical-pods", "namespace": "vgpu-manager"}
    patch = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata, "spec": {"hard": {"pods": "7"}}}

    assert _quotas(_render(overlay, [], on=on, patches=[{"patch": json.dumps(patch)}])) == {"vgpu-manager-critical-pods": "7"}
