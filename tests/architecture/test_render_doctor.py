"""`kubectl vgpu doctor` accepts what kustomize renders, and reports each outage of it.

The statuses that controllers and kubelet add are simulated. tests/cluster/test_doctor_outages.py has the real ones.
"""

import base64
import json
import os
import subprocess
import tempfile
from collections.abc import Callable
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path

import pytest
import yaml

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_testkit.kubectl.documents import Object, share_device, slice_of
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

pytestmark = pytest.mark.render

KUSTOMIZE = Path(__file__).parents[2] / "deploy/kustomize"
NAMESPACE = "gpu-system"
GPU = "nvidia.com/gpu"
FULL = "overlays/production library-set old-names device-plugin mps gpu-hotplug"
RESOURCES = (
    "clusterrolebindings clusterroles configmaps cronjobs daemonsets deployments deviceclasses endpointslices events "
    "mutatingwebhookconfigurations pods resourceclaims resourceslices serviceaccounts services validatingadmissionpolicies "
    "validatingadmissionpolicybindings validatingwebhookconfigurations devicetaintrules resourcequotas"
)


@cache
def render(parts: str) -> list[Object]:
    """An overlay with components, in another namespace than the default."""
    with tempfile.TemporaryDirectory() as folder:
        root, (overlay, *components) = os.path.relpath(KUSTOMIZE, folder), parts.split()
        listed = {"resources": [f"{root}/{overlay}"], "components": [f"{root}/components/{name}" for name in components]}
        Path(folder, "kustomization.yaml").write_text(json.dumps({"namespace": NAMESPACE, **listed}))
        text = subprocess.run([KUSTOMIZE.parent / "render.sh", folder], stdout=subprocess.PIPE, check=True).stdout
    return list(yaml.load_all(text, yaml.CSafeLoader))


class Installed(Terminal):
    """A cluster with the one GPU node `node-a`, on which the rendered objects are healthy."""

    def __init__(self, folder: Path, parts: str = FULL) -> None:
        super().__init__(folder)
        self.answers = {"/version": {"gitVersion": "v1.37.2"}}
        self.node: Object = {"metadata": {"name": "node-a", "labels": {}}}
        self.objects = {name: [] for name in RESOURCES.split()}
        self.objects["nodes"] = [self.node, {"metadata": {"name": "cpu"}}]
        self.objects["runtimeclasses"] = [{"metadata": {"name": "nvidia"}}]
        for manifest in deepcopy(render(parts)):
            resource = f"{manifest['kind'].lower()}s".replace("classs", "classes").replace("policys", "policies")
            self.objects.setdefault(resource, []).append(manifest)
            if resource in ("daemonsets", "deployments"):
                self._start(manifest)
        if "gpu-hotplug" in parts:
            self.objects["resourceslices"].append(slice_of("node-a", {"name": "hotplug"}))

    def get(self, reference: str) -> Object:
        resource, name = reference.split("/")
        return next(manifest for manifest in self.objects[resource] if manifest["metadata"]["name"] == name)

    def delete(self, *references: str) -> None:
        for reference in references:
            self.objects[reference.partition("/")[0]].remove(self.get(reference))

    def findings(self, verdict: str = "wrong", node: str = "") -> list[str]:
        return [finding["said"] for finding in json_output(self, doctor, node=node)["findings"] if finding["verdict"] == verdict]

    def _start(self, controller: Object) -> None:
        name, pod = controller["metadata"]["name"], deepcopy(controller["spec"]["template"])
        controller["status"] = {"desiredNumberScheduled": 1, "currentNumberScheduled": 1, "readyReplicas": 1}
        pod["metadata"] |= {"name": name, "namespace": NAMESPACE}
        pod["spec"]["nodeName"] = "node-a"
        self.objects["pods"].append(pod | {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}})
        self.node["metadata"]["labels"] |= pod["spec"].get("nodeSelector", {})
        if name == "vgpu-device-plugin":
            self.node["status"] = {"capacity": {GPU: "8"}, "allocatable": {GPU: "8"}}
        elif name == "vgpu-manager" and "VGPU_DEVICE_PLUGIN_GPUS" not in json.dumps(pod):
            self.objects["resourceslices"].append(slice_of("node-a", share_device(0)))
        elif name == "vgpu-webhook":
            metadata = pod["metadata"] | {"labels": {"kubernetes.io/service-name": name}}
            endpoints = {"ports": [{"port": 9443}], "endpoints": [{"conditions": {"ready": True}}]}
            self.objects["endpointslices"].append({"metadata": metadata, **endpoints})


@pytest.mark.parametrize(
    "parts",
    [
        "base",
        *sorted(f"overlays/{path.name}" for path in (KUSTOMIZE / "overlays").iterdir()),
        FULL,
        "overlays/device-plugin-only monitor privileged-device-plugin mps gds gpu-labels",
        "overlays/production without-nri cgroup-mode without-nvidia-runtime extended-resource nvidia-device-classes",
        "overlays/production eager-claims shared-loads compute-only-shares monitor-virtual-memory default-nvidia-runtime",
        "overlays/production network-policy prometheus grafana old-dashboards",
        "overlays/production driver-memory-limits",
        "overlays/shares-generic preemption autoscaling",
    ],
)
def test_healthy_installation_has_no_failure(tmp_path: Path, parts: str) -> None:
    installed = Installed(tmp_path, parts)

    assert installed.findings() == installed.findings(node="node-a") == []
    assert Mentions("installed", NAMESPACE) in installed.findings("ok")
    assert Mentions("lack permission") not in installed.findings("note")


def test_installation_that_cannot_work_is_explained_before_any_pod_exists(tmp_path: Path) -> None:
    """kustomize has no preflight checks, so docs/operate/install.md runs the command right after `kubectl apply`."""
    installed = Installed(tmp_path, "overlays/standard-generic")
    installed.answers = {"/version": {"gitVersion": "v1.35.4-eks-113cf36"}}
    installed.node["metadata"]["labels"] = {}
    for resource in ("pods", "resourceslices", "endpointslices", "runtimeclasses"):
        installed.objects[resource].clear()
    for daemon_set in installed.objects["daemonsets"]:
        daemon_set["status"] = {"desiredNumberScheduled": 0, "currentNumberScheduled": 0}

    findings = [f"{finding['said']}: {finding['advice']}" for finding in json_output(installed, doctor, node="")["findings"]]

    assert Mentions("RuntimeClass nvidia is missing", "standard-eks") in findings
    assert Mentions("no node matches", "kubectl label node NODE manager.nvidia.com/vgpu=true") in findings
    assert Mentions("v1.35.4", "each share takes a whole GPU") in findings


def test_device_plugin_needs_no_dra(tmp_path: Path) -> None:
    installed = Installed(tmp_path, "overlays/device-plugin-only")
    missing = {"kind": "Status", "code": 404, "reason": "NotFound", "message": "the server could not find the requested resource"}
    installed.answers = {"/version": {"gitVersion": "v1.28.0"}, "/apis/resource.k8s.io": missing}

    assert installed.findings() == []


@pytest.mark.parametrize(
    ("deleted", "expected"),
    [
        ("validatingwebhookconfigurations/vgpu-manager", Mentions("ValidatingWebhookConfiguration", "budgets are not enforced")),
        ("mutatingwebhookconfigurations/vgpu-manager", Mentions("MutatingWebhookConfiguration", "stay Pending")),
        ("mutatingwebhookconfigurations/vgpu-manager-limits", Mentions("is missing", "manager.nvidia.com/memory are rejected")),
        ("deployments/vgpu-webhook pods/vgpu-webhook", Mentions("Deployment", "not validated", "budget", "legacy")),
        ("services/vgpu-webhook", Mentions("Service vgpu-webhook is missing", "not validated")),
        ("endpointslices/vgpu-webhook", Mentions("no ready endpoint", "not validated")),
        ("deviceclasses/vgpu-manager", Mentions("device classes vgpu-manager")),
        ("deviceclasses/vgpu-hotplug", Mentions("vgpu-hotplug", "Pending")),
        ("validatingadmissionpolicies/vgpu-manager-slices", Mentions("vgpu-manager-slices", "missing")),
        ("validatingadmissionpolicies/vgpu-manager-quota-claims", Mentions("vgpu-manager-quota-claims", "missing")),
        ("validatingadmissionpolicybindings/vgpu-manager-slices", Mentions("vgpu-manager-slices", "not enforced")),
        ("daemonsets/vgpu-manager pods/vgpu-manager", Mentions("dra-plugin is missing", "cannot start")),
        ("daemonsets/vgpu-device-plugin pods/vgpu-device-plugin", Mentions("device-plugin is missing", "cannot start")),
        ("clusterrolebindings/vgpu-manager", Mentions("ClusterRoleBinding", "cannot prepare")),
        ("clusterroles/vgpu-webhook", Mentions("ClusterRole vgpu-webhook")),
        ("serviceaccounts/vgpu-manager", Mentions("ServiceAccount", "cannot prepare")),
        ("runtimeclasses/nvidia", Mentions("RuntimeClass nvidia", "cannot be created")),
    ],
)
def test_deleted_object_is_reported_with_its_effect(tmp_path: Path, deleted: str, expected: str) -> None:
    installed = Installed(tmp_path)
    installed.delete(*deleted.split())

    assert expected in installed.findings()
    assert Mentions("services are ready") not in installed.findings("ok")


@pytest.mark.parametrize(
    ("reference", "change", "expected"),
    [
        (
            "deployments/vgpu-webhook",
            lambda deployment: deployment["spec"].update(replicas=0),
            Mentions("scaled to 0", "not validated"),
        ),
        ("deployments/vgpu-webhook", lambda deployment: deployment["status"].clear(), Mentions("no webhook pod is ready")),
        (
            "daemonsets/vgpu-manager",
            lambda daemon_set: daemon_set["status"].clear(),
            Mentions("matches no node", "claims cannot start"),
        ),
        (
            "daemonsets/vgpu-library",
            lambda daemon_set: daemon_set["status"].update(desiredNumberScheduled=3),
            Mentions("2 of its 3", "enforcement"),
        ),
        ("nodes/node-a", lambda node: node["status"].clear(), Mentions("advertises no GPU on node-a")),
        ("nodes/node-a", lambda node: node["status"].update(allocatable={GPU: "7"}), Mentions("unhealthy", f"1 of 8 {GPU}")),
        ("pods/vgpu-manager", lambda pod: pod.update(status={"phase": "Pending"}), Mentions("vgpu-manager", "it is Pending")),
        (
            "mutatingwebhookconfigurations/vgpu-manager",
            lambda configuration: configuration["webhooks"][0]["clientConfig"]["service"].update(namespace="elsewhere"),
            Mentions("old-names", "Service or caBundle"),
        ),
    ],
)
def test_outage_is_reported_once(tmp_path: Path, reference: str, change: Callable[[Object], None], expected: str) -> None:
    installed = Installed(tmp_path)
    change(installed.get(reference))

    assert installed.findings() == [expected]


@pytest.mark.parametrize(("stopped", "expected"), [("vgpu-controller", []), ("vgpu-webhook", [Mentions("scaled to 0")])])
def test_controller_is_not_taken_for_the_webhook(tmp_path: Path, stopped: str, expected: list[str]) -> None:
    installed = Installed(tmp_path, "overlays/shares-generic preemption autoscaling")
    installed.get(f"deployments/{stopped}")["spec"]["replicas"] = 0

    assert installed.findings() == expected


@pytest.mark.parametrize("entry", ["claims", "pods", "reservations", "memory-budget", "cores-budget"])
def test_deleted_webhook_entry_is_reported(tmp_path: Path, entry: str) -> None:
    installed, name = Installed(tmp_path), f"{entry}.manager.nvidia.com"
    configuration = installed.get("validatingwebhookconfigurations/vgpu-manager")
    configuration["webhooks"] = [entry for entry in configuration["webhooks"] if entry["name"] != name]

    assert installed.findings() == [Mentions("lacks the entry", name)]


def _with_packing(folder: Path) -> Installed:
    """An installation whose webhook has given each entry a path and a CA."""
    installed = Installed(folder)
    for kind in ("validating", "mutating"):
        for entry in (
            entry for configuration in installed.objects[f"{kind}webhookconfigurations"] for entry in configuration["webhooks"]
        ):
            entry["clientConfig"]["service"]["path"] = f"/secret/{entry['name']}"
            entry["clientConfig"]["caBundle"] = base64.b64encode(b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END").decode()
    return installed


@pytest.mark.parametrize("change", [lambda client: client.pop("caBundle"), lambda client: client["service"].pop("path")])
@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("vgpu-manager", Mentions("old-names")),
        ("vgpu-manager-limits", Mentions("short-form", "are rejected")),
        ("vgpu-manager-packing", Mentions("vgpu-manager-packing", "not packed")),
    ],
)
def test_entry_that_the_webhook_has_not_updated_is_reported(
    tmp_path: Path, change: Callable[[Object], None], name: str, expected: str
) -> None:
    installed = _with_packing(tmp_path)
    assert installed.findings() == []

    change(installed.get(f"mutatingwebhookconfigurations/{name}")["webhooks"][0]["clientConfig"])

    assert installed.findings() == [expected]


def test_unreadable_packing_configuration_is_a_note(tmp_path: Path) -> None:
    installed = _with_packing(tmp_path)
    path = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/vgpu-manager-packing"
    installed.answers[path] = {"kind": "Status", "code": 403, "reason": "Forbidden", "message": "forbidden"}

    assert installed.findings() == []
    assert Mentions("vgpu-manager-packing", "not checked") in installed.findings("note")


def test_check_of_one_node_notices_that_one_of_its_two_plugins_has_no_pod(tmp_path: Path) -> None:
    installed = Installed(tmp_path)
    installed.delete("pods/vgpu-manager")

    assert installed.findings(node="node-a") == [Mentions("DaemonSet vgpu-manager", "node-a", "claims cannot start")]


def test_nodes_are_expected_by_the_selector_of_the_site(tmp_path: Path) -> None:
    installed = Installed(tmp_path, "base")
    labels = installed.node["metadata"]["labels"] = {"nvidia.com/gpu.present": "true"}
    installed.get("daemonsets/vgpu-manager")["spec"]["template"]["spec"]["nodeSelector"] = labels
    assert installed.findings() == []

    installed.objects["nodes"].append({"metadata": {"name": "node-b", "labels": labels}})

    assert installed.findings() == [Mentions("no vgpu-manager pod", "node-b")]


@pytest.mark.parametrize(("name", "restart"), [("vgpu-selftest", "Never"), ("vgpu-manager", "Never"), ("coredns", "Always")])
def test_other_pods_of_the_namespace_are_ignored(tmp_path: Path, name: str, restart: str) -> None:
    installed = Installed(tmp_path)
    metadata = {"name": "other", "namespace": NAMESPACE, "labels": {"app.kubernetes.io/name": name}}
    spec = {"restartPolicy": restart, "containers": [{"name": "main"}]}
    installed.objects["pods"].append({"metadata": metadata, "spec": spec, "status": {"phase": "Pending"}})

    assert installed.findings() == []


@pytest.mark.parametrize(("years_ago", "expected"), [(0, []), (1, [Mentions("successor", "Pending")])])
def test_rolling_update_fails_only_if_it_is_stuck(tmp_path: Path, years_ago: int, expected: list[str]) -> None:
    installed, now = Installed(tmp_path), datetime.now(UTC)
    successor = deepcopy(installed.get("pods/vgpu-manager")) | {"status": {"phase": "Pending"}}
    successor["metadata"] |= {"name": "successor", "creationTimestamp": (now - timedelta(days=365 * years_ago)).isoformat()}
    installed.objects["pods"].append(successor)

    assert installed.findings() == expected


@pytest.mark.parametrize(("served", "expected"), [(f"{GPU}.shared", []), (GPU, [Mentions("unhealthy", "8 of 8")])])
def test_resource_of_an_earlier_configuration_is_not_unhealthy(tmp_path: Path, served: str, expected: list[str]) -> None:
    installed = Installed(tmp_path)
    installed.node["status"] = {"capacity": {GPU: "8", f"{GPU}.shared": "32"}, "allocatable": {GPU: "0", f"{GPU}.shared": "32"}}
    metrics = f'vgpu_device_plugin_devices{{health="Healthy",resource="{served}"}} 0.0\n'
    installed.answers[f"/api/v1/namespaces/{NAMESPACE}/pods/vgpu-device-plugin:9405/proxy/metrics"] = metrics

    assert installed.findings() == expected
