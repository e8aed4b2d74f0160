"""Dynamic MIG from a claim to a container and back, with the shipped manifests. Only gpu-setup is privileged."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.vgpu.rollout import NAMESPACE, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.mig_classes import mig_classes
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, pod
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node.mig_driver import MigDriver

_PAGE = Path(__file__).parents[2] / "docs/operate/mig.md"


@pytest.fixture(scope="module")
def vgpu(with_gpu_setup: VgpuCluster) -> VgpuCluster:
    return with_gpu_setup


def _memory(amount: str) -> Object:
    """The claim of the manual's example, for this amount."""
    spec = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", _PAGE.read_text(), re.DOTALL)[0])["spec"]["spec"]
    spec["devices"]["requests"][0]["exactly"]["capacity"]["requests"]["memory"] = amount
    return spec


def _dry_run(vgpu: VgpuCluster, spec: Object) -> subprocess.CompletedProcess[str]:
    claim = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": {"name": "tried"}, "spec": spec}
    command = [vgpu.cluster.kubectl, "--kubeconfig", vgpu.cluster.admin_kubeconfig, "apply", "--dry-run=server", "-f", "-"]
    return subprocess.run(command, input=json.dumps(claim), capture_output=True, text=True, check=False)


def _start(namespace: Namespace, amount: str) -> str:
    return namespace.create(pod(namespace.template(_memory(amount)), Box(script=SLEEP), restart="Always"))


def _seen(namespace: Namespace, name: str) -> list[tuple[str, str]]:
    """The profile and UUID of each MIG device that nvidia-smi lists in the container."""
    return re.findall(r"MIG (\S+) +Device +\d+: \(UUID: (\S+)\)", namespace.inside(name, "nvidia-smi", "-L"))


def test_only_gpu_setup_and_mps_are_privileged(vgpu: VgpuCluster) -> None:
    pods = vgpu.cluster.api.get(f"/api/v1/namespaces/{NAMESPACE}/pods")["items"]

    containers = {
        container["name"]: container.get("securityContext", {}) for found in pods for container in found["spec"]["containers"]
    }

    assert {"dra-plugin", "monitor"} <= containers.keys()
    assert {name for name, context in containers.items() if context.get("privileged")} == {"gpu-setup", "mps"}


def test_each_pod_gets_the_smallest_instance_for_its_memory_until_it_is_deleted(vgpu: VgpuCluster, namespace: Namespace) -> None:
    driver, published = MigDriver(vgpu.stack.node), vgpu.devices()

    pods = [namespace.run(pod(namespace.template(_memory(size)), Box(script=SLEEP))) for size in ("4Gi", "19968Mi", "20Gi")]

    seen = [device for name in pods for device in _seen(namespace, name)]
    assert [profile for profile, _ in seen] == ["1g.5gb", "3g.20gb", "7g.40gb"]
    assert {uuid for _, uuid in seen} == {instance.uuid for instance in driver.instances()}
    assert vgpu.devices() == published
    namespace.delete(pods[0])
    wait_until(
        lambda: {instance.uuid for instance in driver.instances()} == {seen[1][1], seen[2][1]}, "only its instance is destroyed"
    )
    namespace.clear()
    assert (driver.instances(), vgpu.devices()) == ([], published)


def test_nvidias_resource_name_gets_a_new_instance_of_that_profile(vgpu: VgpuCluster, namespace: Namespace) -> None:
    document = pod({}, Box(script=SLEEP))
    del document["spec"]["resourceClaims"]
    document["spec"]["containers"][0]["resources"] = {"limits": {"nvidia.com/mig-2g.10gb": 2}}

    with mig_classes(vgpu.cluster.api):
        name = namespace.run(document)

    assert [profile for profile, _ in _seen(namespace, name)] == ["2g.10gb", "2g.10gb"]
    namespace.clear()
    assert MigDriver(vgpu.stack.node).instances() == []


def test_instance_outlives_gpu_setups_pod_and_returns_after_a_reset(vgpu: VgpuCluster, namespace: Namespace) -> None:
    driver, name = MigDriver(vgpu.stack.node), _start(namespace, "4Gi")
    namespace.wait_running(name)
    (before,) = driver.instances()

    kubectl(vgpu.cluster, "delete", "pod", "-n", NAMESPACE, "-l", "app.kubernetes.io/name=vgpu-gpu-setup")
    assert driver.instances() == [before]
    driver.reset(before.gpu)

    wait_until(lambda: any(instance.uuid for instance in driver.instances()), "the instance is created again")
    (after,) = driver.instances()
    assert (after.gpu, after.profile_id, after.start) == (before.gpu, before.profile_id, before.start)
    assert after.uuid != before.uuid
    namespace.clear()
    assert driver.instances() == []


def test_kubectl_apply_warns_of_a_near_miss_and_rejects_a_long_search(vgpu: VgpuCluster) -> None:
    eight = {"devices": {"requests": [{"name": "mig", "exactly": {"deviceClassName": "mig-manager", "count": 8}}]}}

    near_miss, too_many = (_dry_run(vgpu, spec) for spec in (_memory("20Gi"), eight))

    assert (near_miss.returncode, near_miss.stderr) == (0, Mentions("Warning", "gets a 7g.40gb instance", "at most 19968Mi"))
    assert (too_many.returncode, too_many.stderr) == (1, Mentions("could stall the scheduler"))
    assert _dry_run(vgpu, _memory("19968Mi")).stderr == ""
