"""Another GPU stack on the node of a real cluster: new claims get none of its GPUs until it leaves. Running pods keep theirs."""

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.pods import Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import SLICES, VgpuCluster

_GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002"
# dra-plugin polls the Node each minute, and kubelet retries a rejected claim after a minute or more.
_RECOVERY_S = 240.0


def _asked(*, selector: str | None = None) -> Object:
    asked = request("gpu", memory="1Gi", cores="10")
    if selector is not None:
        asked["exactly"]["selectors"] = [{"cel": {"expression": selector}}]
    return claim_spec(asked)


def _tainted(vgpu: VgpuCluster) -> dict[str, str]:
    """The devices that another stack advertises too, with the name of the stack."""
    taints = [(device["name"], taint) for device in vgpu.devices() for taint in device.get("taints", [])]
    return {name: taint["value"] for name, taint in taints if taint["key"] == "manager.nvidia.com/other-gpu-stack"}


def _offer_by_plugin(vgpu: VgpuCluster, amount: str | None) -> None:
    """Has the Node say what kubelet writes there for a device plugin. None removes the resource."""
    numbers = {"nvidia.com/gpu": amount}
    path = f"/api/v1/nodes/{vgpu.cluster.node_name}/status"
    vgpu.cluster.api.patch(path, {"status": {"capacity": numbers, "allocatable": numbers}})


def test_a_device_plugin_blocks_new_claims_until_it_is_removed(namespace: Namespace) -> None:
    vgpu = namespace.vgpu
    user = namespace.run(pod(namespace.template(_asked())))
    _offer_by_plugin(vgpu, "8")
    try:
        rejected = namespace.create(pod(namespace.template(_asked())))

        namespace.wait_event(rejected, "is unavailable to new claims: a device plugin advertises nvidia.com/gpu on this node")
        wait_until(lambda: len(_tainted(vgpu)) == 16, "all devices are tainted")
        assert set(_tainted(vgpu).values()) == {"nvidia.com_gpu"}
        kept_away = namespace.create(pod(namespace.template(_asked())))
        namespace.wait_event(kept_away, "cannot allocate all claims")
        assert namespace.pod(user)["status"]["phase"] == "Running"
        wait_until(lambda: any("VgpuOtherGpuStack" in line for line in vgpu.cluster.api.events("default")), "the node is told")

        # What kubelet leaves there of a device plugin that is gone.
        _offer_by_plugin(vgpu, "0")

        wait_until(lambda: _tainted(vgpu) == {}, "no device is tainted", timeout_s=_RECOVERY_S)
        for name in (rejected, kept_away):
            vgpu.cluster.api.wait_for(
                f"/api/v1/namespaces/default/pods/{name}",
                lambda found: bool(found["status"].get("phase") == "Running"),
                timeout_s=_RECOVERY_S,
            )
    finally:
        _offer_by_plugin(vgpu, None)


def test_another_dra_driver_has_its_gpu_to_itself_until_it_leaves(namespace: Namespace) -> None:
    vgpu = namespace.vgpu
    node = vgpu.cluster.node_name
    device = {"name": "gpu-2", "attributes": {"type": {"string": "gpu"}, "uuid": {"string": _GPU}}}
    pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
    spec = {"driver": "gpu.nvidia.com", "nodeName": node, "pool": pool, "devices": [device]}
    other = vgpu.cluster.api.create(SLICES, {"metadata": {"generateName": f"{node}-gpu.nvidia.com-"}, "spec": spec})
    try:
        wait_until(lambda: _tainted(vgpu) == dict.fromkeys(("vgpu-2", "gpu-2"), "gpu.nvidia.com"), "its GPU is tainted")
        same_gpu = f'device.attributes["manager.nvidia.com"].uuid == "{_GPU.lower()}"'
        waiting = namespace.create(pod(namespace.template(_asked(selector=same_gpu))))
        elsewhere = namespace.run(pod(namespace.template(_asked())))

        namespace.wait_event(waiting, "cannot allocate all claims")
        (result,) = namespace.claim_of(elsewhere)["status"]["allocation"]["devices"]["results"]
        assert result["device"] != "vgpu-2"
    finally:
        vgpu.cluster.api.delete(f"{SLICES}/{other['metadata']['name']}")

    wait_until(lambda: _tainted(vgpu) == {}, "no device is tainted")
    namespace.wait_running(waiting)
