"""An administrator drains a GPU by a DeviceTaintRule. The control plane does the work, and dra-plugin does not hinder it."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.pods import Namespace, claim_spec, pod, request
from vgpu_testkit.containerd.vgpu_node import Slice

_PAGE = Path(__file__).parents[2] / "docs/operate/gpu-health.md"


class Rules:
    """The rules in docs/operate/gpu-health.md, for a GPU of the test's node."""

    def __init__(self, cluster: Cluster) -> None:
        self._api = cluster.api
        self._node_name = cluster.node_name
        self.reach_the_scheduler = cluster.version != "v1.36.2"
        version = "v1beta2" if cluster.version.startswith("v1.36.") else "v1"
        self._collection = f"/apis/resource.k8s.io/{version}/devicetaintrules"
        self._rules: list[dict[str, Any]] = _documented()

    def create(self, minor: str, *, effect: str) -> None:
        for rule in self._rules:
            selector = rule["spec"]["deviceSelector"]
            selector |= {"pool": self._node_name, "device": selector["device"].replace("gpu-3", f"gpu-{minor}")}
            rule["spec"]["taint"]["effect"] = effect
            self._api.create(self._collection, {"metadata": rule["metadata"], "spec": rule["spec"]})

    def delete(self) -> None:
        for rule in self._rules:
            self._api.delete(f"{self._collection}/{rule['metadata']['name']}")


def _documented() -> list[dict[str, Any]]:
    section = _PAGE.read_text().partition("\n## Drain a GPU\n")[2]
    return list(yaml.safe_load_all(section.partition("```yaml\n")[2].partition("```")[0]))


@pytest.fixture
def rules(cluster: Cluster) -> Iterator[Rules]:
    """Not created yet; gone at the end."""
    made = Rules(cluster)
    yield made
    made.delete()


def test_drained_gpu_loses_its_pods_gets_no_new_ones_and_comes_back(namespace: Namespace, rules: Rules) -> None:
    vgpu, used = namespace.vgpu, namespace.template(claim_spec(request("gpu", memory="8Gi", cores="30")))
    # With 0, the eviction is a forced deletion. dra-plugin then taints the GPU if kubelet unprepares before the container exits.
    evicted = namespace.run(pod(used, grace_s=1))
    device = _device(namespace, evicted)
    writes, devices = len(vgpu.writes()), vgpu.devices()

    rules.create(device.removeprefix("vgpu-"), effect="NoExecute")
    wait_until(lambda: not vgpu.cluster.api.exists(f"{PODS}/{evicted}"), "the pod of the drained GPU is evicted")
    wait_until(lambda: not vgpu.leftovers(), "its claim is unprepared, and nothing of it is left on the node")
    if not rules.reach_the_scheduler:  # the next test shows that
        return
    bystander = namespace.run(pod(used))
    waiting = namespace.create(_pod_on(namespace, device))
    wait_until(lambda: _is_unschedulable(namespace.pod(waiting)), "a pod that can go nowhere else waits")
    assert _device(namespace, bystander) != device

    rules.delete()
    namespace.wait_running(waiting)

    assert _device(namespace, waiting) == device
    assert list(namespace.slices(waiting).values()) == [Slice(memory_bytes=4 * GIB, cores_percent=10)]
    assert namespace.pod(bystander)["status"]["phase"] == "Running"
    # The rules are the administrator's: they are in no slice, and there was nothing for us to say.
    assert vgpu.devices() == devices
    # Events about the pods of earlier tests can still be updated.
    written, ours = [event["objectRef"] for event in vgpu.writes()[writes:]], (evicted, bystander, waiting)
    written = [
        reference
        for reference in written
        if (reference["resource"], reference.get("subresource")) != ("resourceclaims", "status")
    ]  # usage
    written = [reference for reference in written if reference["resource"] != "resourceslices"]  # annotated for each new pod
    assert [reference for reference in written if reference["resource"] != "events" or reference["name"].startswith(ours)] == []


def test_cordoned_gpu_keeps_its_pods_and_gets_no_new_ones(namespace: Namespace, rules: Rules) -> None:
    used = namespace.template(claim_spec(request("gpu", memory="8Gi", cores="30")))
    staying = namespace.run(pod(used))
    device = _device(namespace, staying)

    rules.create(device.removeprefix("vgpu-"), effect="NoSchedule")
    waiting = namespace.create(_pod_on(namespace, device))
    if rules.reach_the_scheduler:
        wait_until(lambda: _is_unschedulable(namespace.pod(waiting)), "a pod that can go nowhere else waits")
    else:
        namespace.wait_running(waiting)
    assert namespace.pod(staying)["status"]["phase"] == "Running"
    rules.delete()

    namespace.wait_running(waiting)


def _device(namespace: Namespace, name: str) -> str:
    (result,) = namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
    device: str = result["device"]
    return device


def _pod_on(namespace: Namespace, device: str) -> Object:
    """A pod that requests a share of that device and no other."""
    (found,) = [published for published in namespace.vgpu.devices() if published["name"] == device]
    asked = request("gpu", memory="4Gi", cores="10")
    uuid = found["attributes"]["uuid"]["string"]
    expression = f"device.attributes['manager.nvidia.com'].uuid == '{uuid}'"
    asked["exactly"]["selectors"] = [{"cel": {"expression": expression}}]
    return pod(namespace.template(claim_spec(asked)))


def _is_unschedulable(found: Object) -> bool:
    conditions = found["status"].get("conditions") or []
    return any(condition["type"] == "PodScheduled" and condition.get("reason") == "Unschedulable" for condition in conditions)


def test_documented_command_drains_a_node_with_the_webhook(namespace: Namespace) -> None:
    cluster = namespace.vgpu.cluster
    (documented,) = re.findall(r"`kubectl (drain NODE[^`]*)`", _PAGE.read_text())
    arguments = documented.replace("NODE", cluster.node_name).split()
    command = [cluster.kubectl, f"--kubeconfig={cluster.admin_kubeconfig}", *arguments, "--dry-run=client"]

    result = subprocess.run(command, text=True, capture_output=True, check=False)

    assert result.returncode == 0, result.stderr
    assert "evicting pod vgpu-manager/vgpu-webhook-" in result.stdout
