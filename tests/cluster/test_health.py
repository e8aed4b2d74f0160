"""A GPU fails and recovers on a real cluster: the scheduler avoids it, and kubelet shows it in the status of its pods."""

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster

_GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002"
_DEVICES = {"vgpu-2", "gpu-2"}
# Three clean polls, and kubelet's own pace: it writes a pod's status every ten seconds at the latest.
_RECOVERY_S = 60.0


@pytest.fixture(scope="module")
def vgpu(processes: VgpuCluster) -> VgpuCluster:
    """The services, of which dra-plugin polls the GPUs every second."""
    dra = processes.stack.dra
    dra.environment["VGPU_GPU_POLL"] = "1"
    dra.stop()
    dra.start()
    processes.settle()
    return processes


def _on_the_gpu(namespace: Namespace) -> Object:
    """A pod that takes a share of this GPU and of no other."""
    asked = request("gpu", memory="1Gi", cores="10")
    expression = f'device.attributes["manager.nvidia.com"].uuid == "{_GPU.lower()}"'
    asked["exactly"]["selectors"] = [{"cel": {"expression": expression}}]
    return pod(namespace.template(claim_spec(asked)), Box(script=SLEEP))


def _health(namespace: Namespace, name: str) -> str:
    """What kubelet says in the pod's status of the one device of its container."""
    (status,) = namespace.pod(name)["status"]["containerStatuses"]
    health = [resource["health"] for claim in status.get("allocatedResourcesStatus", []) for resource in claim["resources"]]
    return health[0] if len(health) == 1 else str(health)


def _tainted(vgpu: VgpuCluster) -> set[str]:
    """The devices with a taint that blocks claims."""
    return {d["name"] for d in vgpu.devices() if any(t["effect"] == "NoSchedule" for t in d.get("taints", []))}


def test_unhealthy_gpu_is_avoided_and_reported_until_it_recovers(namespace: Namespace) -> None:
    vgpu, node = namespace.vgpu, namespace.vgpu.stack.node
    user = namespace.run(_on_the_gpu(namespace))
    wait_until(lambda: _health(namespace, user) == "Healthy", "kubelet shows the device as healthy", timeout_s=_RECOVERY_S)

    node.break_gpu(_GPU)
    wait_until(lambda: _tainted(vgpu) == _DEVICES, "the devices of the GPU are tainted")
    wanting = namespace.create(_on_the_gpu(namespace))
    other = namespace.run(pod(namespace.template(claim_spec(request("gpu", memory="1Gi", cores="10")))))

    namespace.wait_event(wanting, "cannot allocate all claims")
    assert namespace.pod(wanting)["status"]["phase"] == "Pending"
    (result,) = namespace.claim_of(other)["status"]["allocation"]["devices"]["results"]
    assert result["device"] not in _DEVICES
    wait_until(lambda: _health(namespace, user) == "Unhealthy", "kubelet shows the device as unhealthy", timeout_s=_RECOVERY_S)
    assert namespace.pod(user)["status"]["phase"] == "Running"

    node.reset_gpu(_GPU)
    node.heal()

    wait_until(lambda: _tainted(vgpu) == set(), "no device is tainted", timeout_s=_RECOVERY_S)
    namespace.wait_running(wanting)
    wait_until(lambda: _health(namespace, user) == "Healthy", "kubelet shows the device as healthy", timeout_s=_RECOVERY_S)
