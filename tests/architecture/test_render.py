"""What kustomize makes of base, overlay and components: the objects that a cluster would get."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_dra import feature_gates

pytestmark = pytest.mark.render

KUSTOMIZE = Path(__file__).parents[2] / "deploy/kustomize"
CONTAINERS = ["dra-plugin", "nri-plugin", "nri-plugin-spare", "registry"]

# Of these kinds there are several objects. Of others only those of the monitor and of the webhook are named.
_NAMED = ("DeviceClass", *(f"{kind}AdmissionPolicy{part}" for kind in ("Validating", "Mutating") for part in ("", "Binding")))

Objects = dict[str, dict[str, Any]]  # by kind, and some by their name too; nothing is there twice


def render(directory: Path) -> Objects:
    outcome = subprocess.run([KUSTOMIZE.parent / "render.sh", directory], capture_output=True, text=True, check=False)
    assert outcome.returncode == 0, outcome.stderr
    documents = list(yaml.load_all(outcome.stdout, yaml.CSafeLoader))
    objects = {_key(d): d for d in documents}
    assert len(objects) == len(documents)
    return objects


def _key(document: dict[str, Any]) -> str:
    kind, name = document["kind"], document["metadata"]["name"]
    is_named = (
        kind in _NAMED
        or name in ("vgpu-library", "vgpu-monitor", "vgpu-webhook", "vgpu-webhook-short-form")
        or name.endswith("-packing")
    )
    return f"{kind} {name}" if is_named else kind


def _pod(objects: Objects, key: str = "DaemonSet") -> dict[str, Any]:
    pod: dict[str, Any] = objects[key]["spec"]["template"]["spec"]
    return pod


def _container(objects: Objects, name: str) -> dict[str, Any]:
    found: list[dict[str, Any]] = [c for c in _pod(objects)["containers"] if c["name"] == name]
    return found[0]


@pytest.fixture
def overlay(tmp_path: Path) -> Path:
    """A copy of the tree with room for an overlay of the test's own, as a user would add one."""
    shutil.copytree(KUSTOMIZE, tmp_path / "kustomize")
    path = tmp_path / "kustomize/overlays/mine"
    path.mkdir()
    return path


def _write(overlay: Path, **fields: Any) -> Path:
    header = {"apiVersion": "kustomize.config.k8s.io/v1beta1", "kind": "Kustomization", "resources": ["../production"]}
    (overlay / "kustomization.yaml").write_text(yaml.safe_dump(header | fields))
    return overlay


def test_base_renders_alone_and_is_complete() -> None:
    objects = render(KUSTOMIZE / "base")

    assert {kind for kind in objects if not kind.startswith("DeviceClass")} == {
        *("Namespace", "ResourceQuota", "ServiceAccount", "ClusterRole", "ClusterRoleBinding", "DaemonSet"),
        *("ValidatingAdmissionPolicy vgpu-manager-slices", "ValidatingAdmissionPolicyBinding vgpu-manager-slices"),
        *("ValidatingAdmissionPolicy vgpu-manager-events", "ValidatingAdmissionPolicyBinding vgpu-manager-events"),
        *("ValidatingAdmissionPolicy vgpu-manager-usage", "ValidatingAdmissionPolicyBinding vgpu-manager-usage"),
        *("ValidatingAdmissionPolicy vgpu-manager-requests", "ValidatingAdmissionPolicyBinding vgpu-manager-requests"),
        *("ValidatingAdmissionPolicy vgpu-manager-short-form", "ValidatingAdmissionPolicyBinding vgpu-manager-short-form"),
        *("ValidatingAdmissionPolicy vgpu-manager-extensions", "ValidatingAdmissionPolicyBinding vgpu-manager-extensions"),
        *("ValidatingAdmissionPolicy vgpu-manager-companions", "ValidatingAdmissionPolicyBinding vgpu-manager-companions"),
        *("ValidatingAdmissionPolicy vgpu-uninstall-warning", "ValidatingAdmissionPolicyBinding vgpu-uninstall-warning"),
        *("ValidatingAdmissionPolicy vgpu-manager-quota-pods", "ValidatingAdmissionPolicyBinding vgpu-manager-quota-pods"),
        *("ValidatingAdmissionPolicy vgpu-manager-quota-claims", "ValidatingAdmissionPolicyBinding vgpu-manager-quota-claims"),
        "ValidatingAdmissionPolicy vgpu-manager-quota-marks",
        *(f"ValidatingAdmissionPolicyBinding vgpu-manager-quota-marks{suffix}" for suffix in ("", "-short-form", "-old-names")),
        *(
            "ValidatingAdmissionPolicy vgpu-unclaimed-gpus-warning",
            "ValidatingAdmissionPolicyBinding vgpu-unclaimed-gpus-warning",
        ),
        *("MutatingAdmissionPolicy vgpu-manager-unclaimed-gpus", "MutatingAdmissionPolicyBinding vgpu-manager-unclaimed-gpus"),
        "RuntimeClass",
        "ValidatingAdmissionPolicy vgpu-manager-claim-protection",
        "ValidatingAdmissionPolicyBinding vgpu-manager-claim-protection",
        "ValidatingAdmissionPolicy vgpu-manager-device-plugin-events",
        "ValidatingAdmissionPolicyBinding vgpu-manager-device-plugin-events",
    }
    assert objects["DaemonSet"]["metadata"]["namespace"] == objects["Namespace"]["metadata"]["name"] == "vgpu-manager"
    assert objects["DaemonSet"]["spec"]["selector"]["matchLabels"] == {
        "app.kubernetes.io/name": "vgpu-manager",
        "app.kubernetes.io/component": "node",
    }
    assert [c["name"] for c in _pod(objects)["containers"]] == CONTAINERS
    assert _pod(objects)["runtimeClassName"] == "nvidia"
    assert "priorityClassName" not in _pod(objects)


def test_base_has_a_class_for_each_type_of_device() -> None:
    objects = render(KUSTOMIZE / "base")

    assert {kind: found["spec"] for kind, found in objects.items() if kind.startswith("DeviceClass")} == {
        f"DeviceClass {name}": {
            "selectors": [
                {
                    "cel": {
                        "expression": "device.driver == 'manager.nvidia.com' && "
                        f"device.attributes['manager.nvidia.com'].type == '{type_}'"
                    }
                }
            ]
        }
        for type_, name in {"vgpu": "vgpu-manager", "gpu": "gpu-manager", "mig": "mig-manager", "admin": "gpu-admin"}.items()
    }


@pytest.fixture
def device_plugin(overlay: Path) -> Objects:
    """The objects of device-plugin beside the rest of the stack."""
    return render(_write(overlay, resources=["../../device-plugin"]))


def test_device_plugin_is_added_beside_dra_plugin_which_leaves_it_the_gpus(overlay: Path, device_plugin: Objects) -> None:
    outcome = subprocess.run(
        [KUSTOMIZE.parent / "render.sh", _write(overlay, components=["../../components/device-plugin"])],
        capture_output=True,
        text=True,
        check=True,
    )
    daemons = {d["metadata"]["name"]: d for d in yaml.load_all(outcome.stdout, yaml.CSafeLoader) if d["kind"] == "DaemonSet"}

    assert sorted(daemons) == ["vgpu-device-plugin", "vgpu-manager", "vgpu-monitor"]
    assert daemons["vgpu-device-plugin"] == device_plugin["DaemonSet"]
    env = {
        entry["name"]: entry.get("value")
        for daemon in daemons.values()
        for container in daemon["spec"]["template"]["spec"]["containers"]
        if container["name"] in ("dra-plugin", "device-plugin")
        for entry in container["env"]
    }
    assert env["VGPU_DEVICE_PLUGIN_GPUS"] == "all"
    # The GPU nodes of many clusters have a taint, and both must come there.
    pods = [daemons[name]["spec"]["template"]["spec"] for name in ("vgpu-device-plugin", "vgpu-manager")]
    assert [pod["priorityClassName"] for pod in pods] == ["system-node-critical"] * 2
    assert pods[0]["tolerations"] == pods[1]["tolerations"]


def test_device_plugin_alone_requires_nothing_that_old_clusters_lack() -> None:
    objects = render(KUSTOMIZE / "overlays/device-plugin-only")

    assert set(objects) == {
        "ClusterRole",
        "ClusterRoleBinding",
        "ConfigMap",
        "DaemonSet",
        "Namespace",
        "ResourceQuota",
        "ServiceAccount",
    }
    assert _pod(objects)["priorityClassName"] in str(objects["ResourceQuota"])
    assert [c["name"] for c in _pod(objects)["containers"]] == ["device-plugin"]
    assert {m["name"] for m in _container(objects, "device-plugin")["volumeMounts"]} == {
        v["name"] for v in _pod(objects)["volumes"]
    }


def test_a_release_has_a_manifest_of_each_overlay(tmp_path: Path) -> None:
    """Its programs for images are stand-ins here: tests/images has the real ones."""
    programs = {"docker": 'cd "$(mktemp -d)"; touch oci-layout; tar -cf "$3" oci-layout', "syft": "true"}
    for name, script in programs.items():
        (tmp_path / name).write_text(f"#!/bin/bash\n{script}\n")
        (tmp_path / name).chmod(0o755)
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}

    command = [KUSTOMIZE.parent / "release.sh", tmp_path / "dist", "example.com/", "7", tmp_path / "syft"]
    outcome = subprocess.run(["bash", *command], env=environment, capture_output=True, text=True, check=False)

    assert outcome.returncode == 0, outcome.stderr
    images = {path.name: set(re.findall(r" image: (\S+)", path.read_text())) for path in (tmp_path / "dist").glob("install-*")}
    assert sorted(images) == sorted(f"install-{path.name}.yaml" for path in (KUSTOMIZE / "overlays").iterdir())
    assert "example.com/vgpu-simulator:7" in images["install-simulated.yaml"]
    assert {name: images[name] for name in ("install-device-plugin-only.yaml", "install-production.yaml")} == {
        "install-device-plugin-only.yaml": {"example.com/vgpu-device-plugin:7"},
        "install-production.yaml": {
            f"example.com/vgpu-{service}:7" for service in ("dra-plugin", "monitor", "nri-plugin", "registry", "webhook")
        },
    }


def test_device_plugin_is_privileged_where_the_user_wants_it(overlay: Path) -> None:
    components = ["../../components/privileged-device-plugin"]
    objects = render(_write(overlay, resources=["../device-plugin-only"], components=components))

    assert "runtimeClassName" not in _pod(objects)
    assert _container(objects, "device-plugin")["securityContext"] == {"privileged": True, "readOnlyRootFilesystem": True}


def test_gds_shows_device_plugin_what_it_looks_for(overlay: Path) -> None:
    objects = render(_write(overlay, resources=["../device-plugin-only"], components=["../../components/gds"]))

    container = _container(objects, "device-plugin")
    mounted = {mount["mountPath"] for mount in container["volumeMounts"]}
    driver_root = next(variable["value"] for variable in container["env"] if variable["name"] == "CONTAINER_DRIVER_ROOT")
    assert {f"{driver_root}/run/udev", f"{driver_root}/etc/cufile.json"} <= mounted


@pytest.mark.parametrize(("base", "plugin"), [("device-plugin-only", "vgpu-device-plugin"), ("production", "vgpu-manager")])
def test_mps_adds_its_daemons_and_lets_the_plugin_reach_them(overlay: Path, base: str, plugin: str) -> None:
    _write(overlay, resources=[f"../{base}"], components=["../../components/mps"])
    outcome = subprocess.run([KUSTOMIZE.parent / "render.sh", overlay], capture_output=True, text=True, check=True)
    pods = {
        d["metadata"]["name"]: d["spec"]["template"]["spec"]
        for d in yaml.load_all(outcome.stdout, yaml.CSafeLoader)
        if d["kind"] == "DaemonSet"
    }

    places = {
        name: {v["hostPath"]["path"] for v in pod["volumes"] if "hostPath" in v and v["name"] == "mps"}
        for name, pod in pods.items()
    }
    assert {name: paths for name, paths in places.items() if paths} == {
        plugin: {"/run/nvidia/mps"},
        "vgpu-mps": {"/run/nvidia/mps"},
    }


def test_the_network_policy_holds_for_every_port_with_metrics(overlay: Path) -> None:
    components = [f"../../components/{name}" for name in ("device-plugin", "network-policy", "preemption")]
    outcome = subprocess.run(
        [KUSTOMIZE.parent / "render.sh", _write(overlay, components=components)], capture_output=True, text=True, check=True
    )
    objects = list(yaml.load_all(outcome.stdout, yaml.CSafeLoader))
    pods = [d["spec"]["template"] for d in objects if d["kind"] in ("DaemonSet", "Deployment")]
    (policy,) = [d["spec"] for d in objects if d["kind"] == "NetworkPolicy"]

    (chosen,) = policy["podSelector"]["matchExpressions"]
    assert {pod["metadata"]["labels"][chosen["key"]] for pod in pods} == set(chosen["values"])
    ports = {port["name"] for pod in pods for container in pod["spec"]["containers"] for port in container.get("ports", [])}
    assert {port["port"] for rule in policy["ingress"] for port in rule["ports"]} == ports


def test_a_whole_gpu_is_an_extended_resource_where_the_user_wants_it(overlay: Path) -> None:
    objects = render(_write(overlay, components=["../../components/extended-resource"]))

    named = {kind: found["spec"].get("extendedResourceName") for kind, found in objects.items() if kind.startswith("DeviceClass")}
    assert named["DeviceClass mig-manager-1g.10gb.me"] == "nvidia.com/mig-1g.10gb.me"
    assert {kind: name for kind, name in named.items() if "mig-manager-" not in kind} == {
        "DeviceClass vgpu-manager": None,
        "DeviceClass gpu-manager": "nvidia.com/gpu",
        "DeviceClass mig-manager": None,
        "DeviceClass gpu-admin": None,
    }
    assert objects["DeviceClass gpu-manager"]["spec"]["selectors"]


def test_monitoring_is_added_as_objects_that_the_operator_and_grafanas_sidecar_find(overlay: Path) -> None:
    before = render(_write(overlay))

    objects = render(_write(overlay, components=["../../components/prometheus", "../../components/grafana"]))

    added = {kind: objects[kind] for kind in objects.keys() - before.keys()}
    assert {kind: found["metadata"]["namespace"] for kind, found in added.items()} == {
        "PodMonitor": "vgpu-manager",
        "PrometheusRule": "vgpu-manager",
        "ConfigMap": "vgpu-manager",
    }
    assert added["ConfigMap"]["metadata"]["labels"] == {"grafana_dashboard": "1"}
    assert {name: json.loads(text)["uid"] for name, text in added["ConfigMap"]["data"].items()} == {
        "gpus.json": "vgpu-gpus",
        "node-stack.json": "vgpu-node-stack",
    }


def test_production_adds_priority_tolerations_and_resources_and_changes_no_boundary() -> None:
    base, production = render(KUSTOMIZE / "base"), render(KUSTOMIZE / "overlays/production")

    assert _pod(production)["priorityClassName"] == "system-node-critical"
    assert production["ResourceQuota"]["spec"]["scopeSelector"]["matchExpressions"] == [
        {"scopeName": "PriorityClass", "operator": "In", "values": ["system-node-critical", "system-cluster-critical"]}
    ]
    assert production["DaemonSet"]["spec"]["updateStrategy"]["rollingUpdate"] == {"maxUnavailable": 0, "maxSurge": "10%"}
    assert {"key": "nvidia.com/gpu", "operator": "Exists", "effect": "NoSchedule"} in _pod(production)["tolerations"]
    for service in CONTAINERS:
        container = _container(production, service)
        assert set(container.pop("resources")["limits"]) == {"memory"}
        assert container == _container(base, service)


_WITHOUT_NRI, _CGROUP_MODE = "../../components/without-nri", "../../components/cgroup-mode"


@pytest.mark.parametrize("resources", ["../production", "../../base"])
def test_without_nri_the_pod_has_no_nri_plugin_and_needs_nothing_from_the_runtime(overlay: Path, resources: str) -> None:
    objects = render(_write(overlay, resources=[resources], components=[_WITHOUT_NRI]))

    pod = _pod(objects)
    assert [c["name"] for c in pod["containers"]] == ["dra-plugin", "registry"]
    paths = {v["hostPath"]["path"] for v in pod["volumes"] if "hostPath" in v}
    assert {path for path in paths if "nri" in path} == set()
    assert {m["name"] for c in pod["containers"] for m in c["volumeMounts"]} == {v["name"] for v in pod["volumes"]}
    assert _gates_off(objects) == {"NRISupport"}


@pytest.mark.parametrize(
    ("components", "reads_pods"),
    [([], False), (["../../components/eager-claims"], True), ([_WITHOUT_NRI], True), (["../../components/borrowing"], False)],
)
def test_dra_plugin_may_read_pods_only_for_eager_claims(overlay: Path, components: list[str], reads_pods: bool) -> None:
    objects = render(_write(overlay, components=components))

    assert ({"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]} in objects["ClusterRole"]["rules"]) is reads_pods


def test_a_copy_of_production_leaves_nri_plugin_out_too(overlay: Path) -> None:
    """Its own patches come after those of components: one that names nri-plugin would bring the container back, half of it."""
    production = yaml.safe_load((KUSTOMIZE / "overlays/production/kustomization.yaml").read_text())
    shutil.copy(KUSTOMIZE / "overlays/production/daemonset.yaml", overlay)

    objects = render(_write(overlay, **(production | {"components": [*production["components"], _WITHOUT_NRI]})))

    assert [c["name"] for c in _pod(objects)["containers"]] == ["dra-plugin", "registry"]
    assert _container(objects, "registry")["resources"]["limits"] == {"memory": "256Mi"}


@pytest.mark.parametrize(
    ("components", "off"),
    [
        ([], set()),
        ([_CGROUP_MODE], {"DevicePluginClientMode"}),
        ([_CGROUP_MODE, _WITHOUT_NRI], {"DevicePluginClientMode", "NRISupport"}),
        ([_WITHOUT_NRI, _CGROUP_MODE], {"DevicePluginClientMode", "NRISupport"}),
    ],
)
def test_components_turn_feature_gates_off_one_beside_the_other(overlay: Path, components: list[str], off: set[str]) -> None:
    objects = render(_write(overlay, components=components))

    assert _gates_off(objects) == off
    # For pods of before, whose processes go on registering.
    assert "registry" in [c["name"] for c in _pod(objects)["containers"]]


def _gates(objects: Objects) -> feature_gates.FeatureGates:
    """dra-plugin's gates, read as it reads them, after kubelet's substitution."""
    values: dict[str, str] = {}
    for entry in _container(objects, "dra-plugin")["env"]:
        # kubelet knows the variables that stand before.
        values[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda found: values.get(found[1], found[0]), entry.get("value", ""))
    return feature_gates.parse_feature_gates(values["VGPU_FEATURE_GATES"])


def _gates_off(objects: Objects) -> set[str]:
    """Those that are on by default and off here."""
    states = _gates(objects).states()
    return {name for name, is_on in feature_gates.FeatureGates().states().items() if is_on and not states[name]}


def test_driver_memory_limits_add_a_gate_and_a_writable_cgroup_mount_but_no_capability(overlay: Path) -> None:
    _write(overlay, components=[f"../../components/{name}" for name in ("cgroup-mode", "driver-memory-limits")])

    objects = render(overlay)

    dra = _container(objects, "dra-plugin")
    assert _gates(objects).is_on(feature_gates.Gate.DRIVER_LIMITS)
    assert _gates_off(objects) == {"DevicePluginClientMode"}
    assert {"name": "cgroup", "mountPath": "/sys/fs/cgroup"} in dra["volumeMounts"]
    assert dra["securityContext"]["capabilities"] == {"drop": ["ALL"], "add": ["KILL"]}


def test_without_nvidias_runtime_those_that_need_the_driver_are_privileged(overlay: Path) -> None:
    _write(overlay, components=["../../components/without-nvidia-runtime"])

    objects = render(overlay)

    for key in ("DaemonSet", "DaemonSet vgpu-monitor"):
        pod = _pod(objects, key)
        assert "runtimeClassName" not in pod
        assert pod["containers"][0]["securityContext"] == {"privileged": True, "readOnlyRootFilesystem": True}
        assert {"name": "NVIDIA_VISIBLE_DEVICES", "value": "void"} in pod["containers"][0]["env"]
    for service in ("nri-plugin", "registry"):
        assert _container(objects, service)["securityContext"]["capabilities"]["drop"] == ["ALL"]
        assert "privileged" not in _container(objects, service)["securityContext"]


def test_without_nvidias_runtime_the_monitor_may_be_missing(overlay: Path) -> None:
    objects = render(_write(overlay, resources=["../../base"], components=["../../components/without-nvidia-runtime"]))

    assert "DaemonSet vgpu-monitor" not in objects


def test_shared_loads_are_written_where_containers_see_them(overlay: Path) -> None:
    objects = render(_write(overlay, components=["../../components/shared-loads"]))

    (env,) = [e["value"] for e in _container(objects, "dra-plugin")["env"] if e["name"] == "SHARED_LOADS"]
    monitor = _pod(objects, "DaemonSet vgpu-monitor")
    assert env == "true"
    assert {"name": "VGPU_SHARED_LOADS", "value": "/run/shared-loads"} in monitor["containers"][0]["env"]
    assert {"name": "shared-loads", "mountPath": "/run/shared-loads"} in monitor["containers"][0]["volumeMounts"]


def test_the_monitor_may_inspect_containers_only_if_the_user_enables_it(overlay: Path) -> None:
    objects = render(_write(overlay, components=["../../components/monitor-virtual-memory"]))

    (monitor,) = _pod(objects, "DaemonSet vgpu-monitor")["containers"]
    assert monitor["securityContext"]["capabilities"] == {"drop": ["ALL"], "add": ["SYS_PTRACE"]}
    assert monitor["securityContext"]["appArmorProfile"] == {"type": "Unconfined"}
    assert {"name": "VGPU_VIRTUAL_MEMORY", "value": "true"} in monitor["env"]
