"""A GPU moves from claims to `nvidia.com/gpu` and back with pods running, and is never given to two of them."""

from pathlib import Path

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.device_plugin import GPU, DeviceCluster, applied, gpu_pod, offer_as_resource
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, only, pod, request


def _claiming(namespace: Namespace) -> Object:
    """A pod that requests a share of the last GPU by a claim."""
    asked = only(request("gpu", memory="1Gi", cores="10"), "minor == 7")
    return pod(namespace.template(claim_spec(asked)), Box(script=SLEEP))


def test_of_a_pod_by_claim_and_a_pod_by_resource_one_waits_for_the_other(namespace: Namespace, tmp_path: Path) -> None:
    vgpu, cluster = namespace.vgpu, namespace.vgpu.cluster
    by_claim = namespace.run(_claiming(namespace))
    with applied(cluster, tmp_path, "device-plugin"):
        devices = DeviceCluster(cluster=cluster, node=vgpu.stack.node)
        offer_as_resource(cluster, "7")
        wait_until(lambda: _capacity(cluster) == 1, "the Node has the GPU as a resource")
        assert devices.allocatable() == 0
        by_resource = namespace.create(gpu_pod(SLEEP, limits={GPU: 1}))
        namespace.wait_event(by_resource, "Insufficient nvidia.com/gpu")

        namespace.delete(by_claim)
        namespace.wait_running(by_resource)

        offer_as_resource(cluster, "none")
        wait_until(lambda: _capacity(cluster) == 0, "the Node has the resource no more")
        by_claim = namespace.create(_claiming(namespace))
        namespace.wait_event(by_claim, "cannot allocate all claims")

        namespace.delete(by_resource)
        namespace.wait_running(by_claim)


def _capacity(cluster: Cluster) -> int:
    status = cluster.api.get(f"/api/v1/nodes/{cluster.node_name}")["status"]
    return int(status["capacity"].get(GPU, "0"))
