"""Copied and made-up grants, and a second container on one request: one case of each."""

from grpclib.const import Status

from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.pods import ContainerSpec
from vgpu_testkit.containerd.rejections import HALF, assert_correct_container_works, rejected, start_rejected, with_gpu
from vgpu_testkit.containerd.vgpu_node import VgpuNode


async def test_copied_grant_without_its_gpu_is_rejected(node: VgpuNode, claim: Manifest) -> None:
    pod, thief = await node.run_pod(), await node.run_pod("thief")
    holder = await node.cri.run_container(pod, node.spec(claim))
    stolen = await _grants_inside(node, holder)

    reason = await rejected(node, thief, ContainerSpec(env=stolen), status=Status.PERMISSION_DENIED)

    assert "research/thief" in reason
    assert "/dev/nvidia5" in reason
    assert node.partitions(claim) == [f"{pod.spec.uid}_main"]
    assert await node.slices(holder) == HALF


async def test_copied_grant_used_after_its_holder_does_not_start_without_our_mounts(node: VgpuNode, claim: Manifest) -> None:
    pod, thief = await node.run_pod(), await node.run_pod("thief")
    holder = await node.cri.run_container(pod, node.spec(claim))
    stolen = await _grants_inside(node, holder)
    await node.cri.stop(holder)

    reason = await start_rejected(node, thief, with_gpu(node, 5, env=stolen))

    assert "research/thief: /etc/vgpu-manager is not" in reason
    again = await node.cri.run_container(pod, node.spec(claim, attempt=1))
    assert await node.slices(again) == HALF


async def test_forged_nonce_is_rejected(node: VgpuNode, claim: Manifest) -> None:
    pod = await node.run_pod()
    ((key, value),) = node.grant_env(claim, "gpu").items()
    forged = {key: value[:-32] + "0123456789abcdef" * 2}

    reason = await rejected(node, pod, with_gpu(node, 5, env=forged), status=Status.PERMISSION_DENIED)

    assert f"of claim research/slice ({claim.uid}) was not issued by Prepare" in reason
    await assert_correct_container_works(node, claim, pod)


async def test_second_live_container_on_one_request_is_rejected_with_both_names(node: VgpuNode, claim: Manifest) -> None:
    pod, second = await node.run_pod("first"), await node.run_pod("second")
    holder = await node.cri.run_container(pod, node.spec(claim, name="one"))

    reason = await rejected(node, second, node.spec(claim, name="two"), status=Status.FAILED_PRECONDITION)

    assert "two of pod research/second" in reason
    assert claim.uid in reason
    assert "one of pod research/first holds" in reason
    assert node.partitions(claim) == [f"{pod.spec.uid}_one"]
    assert await node.slices(holder) == HALF
    await node.cri.stop(holder)
    assert await node.slices(await node.cri.run_container(second, node.spec(claim, name="two", attempt=1))) == HALF


async def _grants_inside(node: VgpuNode, container: str) -> dict[str, str]:
    """The container's grants, as any user who may exec into the container can copy them."""
    env = await node.cri.sh(container, "env | grep ^VGPU_GRANT_")
    return dict(line.split("=", 1) for line in env.splitlines())
