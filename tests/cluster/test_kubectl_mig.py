"""`kubectl vgpu` on a node whose GPUs 4 to 7 create MIG instances on demand."""

from collections.abc import Iterator

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, pod
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.kubectl.live import wait_for_doctor, wait_for_why
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, request
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node.mig_driver import MigDriver

_ADMIN_LABEL = "resource.kubernetes.io/admin-access"


@pytest.fixture(scope="module")
def vgpu(with_gpu_setup: VgpuCluster) -> Iterator[VgpuCluster]:
    kubectl(with_gpu_setup.cluster, "label", "namespace", "default", f"{_ADMIN_LABEL}=true")
    yield with_gpu_setup
    kubectl(with_gpu_setup.cluster, "label", "namespace", "default", f"{_ADMIN_LABEL}-")


def _start(namespace: Namespace, wanted: Object) -> str:
    return namespace.create(pod(namespace.template(claim_for(wanted)["spec"]), Box(script=SLEEP)))


def _on_gpu_4(profile: str) -> Object:
    return request("mig-manager", f"{ATTRIBUTES}.profile == '{profile}' && {ATTRIBUTES}.minor == 4")


def test_selftest_sees_its_instance_come_and_go(vgpu: VgpuCluster, namespace: Namespace, cluster: Cluster) -> None:
    report = kubectl_vgpu(cluster, "selftest", "--kind", "mig", "-n", "default")  # where the webhook validates its claim

    assert report == Mentions("PASS device", "PASS above-limit", "PASS monitor reports the instance", "PASS destroyed")
    assert report == Mentions("PASS xids", "PASS setup-poll")
    assert MigDriver(vgpu.stack.node).instances() == []


def test_top_why_and_doctor_describe_the_node(namespace: Namespace, cluster: Cluster) -> None:
    small = _start(namespace, _on_gpu_4("3g.20gb"))
    dcgm = _start(namespace, request("gpu-admin", adminAccess=True))
    namespace.wait_running(small, dcgm)
    large = _start(namespace, _on_gpu_4("7g.40gb"))

    wait_for_why(cluster, large, "takes 8 memory slices, but at most 4 are left", f"without default/{small}")
    top = kubectl_vgpu(cluster, "top")
    assert top.count(f"{dcgm} (admin)") == 8
    assert f"{cluster.node_name} 4 3g.20gb 0-3 1g.5gb, 1g.10gb, 2g.10gb, 3g.20gb, 4g.20gb" in top
    wait_for_doctor(cluster, f"MIG placements are published on {cluster.node_name}", is_good=True)
    namespace.delete(small)
    wait_until(lambda: "nodeName" in namespace.pod(large)["spec"], "the advice gets the pod scheduled")
