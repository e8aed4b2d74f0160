"""A container with shares of several claims has one partition, which lies in one of the claims."""

import json
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from grpclib.exceptions import GRPCError

from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import GIB, Manifest, Share
from vgpu_simulator.pods import ContainerSpec, Pod
from vgpu_testkit.containerd.vgpu_node import Slice, VgpuNode, leftovers

_MERGED = {
    4: Slice(memory_bytes=12 * GIB, cores_percent=50),
    6: Slice(memory_bytes=2 * GIB, cores_percent=10),
}


async def test_container_of_two_claims_has_the_sum_of_both(node: VgpuNode, is_crio: bool) -> None:
    first, second = await _claims(node)
    pod = await node.run_pod()

    container = await node.cri.run_container(pod, _spec(node, first, second))

    assert await node.slices(container) == _MERGED
    assert (await node.load_library(container)).exit_code == 0
    home, other = sorted((first, second), key=lambda claim: claim.uid)
    hook = [f"start-{container}"] if is_crio else []
    assert sorted(path.name for path in node.partition(home, pod).iterdir()) == ["binding.json", "config", "registry", *hook]
    assert sorted(path.name for path in node.partition(other, pod).iterdir()) == ["binding.json"]
    assert _binding(node, other, pod)["home"] == home.uid
    assert {_binding(node, claim, pod)["runtime_id"] for claim in (home, other)} == {container}
    doubled = [place for place, count in Counter(await node.mount_points(container)).items() if count > 1]
    assert doubled == ["/tmp/.vgpu_lock"]  # a tmpfs over what it begins with


async def test_claims_of_one_container_follow_it_through_its_life(node: VgpuNode) -> None:
    first, second = await _claims(node)
    pod = await node.run_pod()
    attempt_0 = await node.cri.run_container(pod, _spec(node, first, second))
    with pytest.raises(GRPCError, match="one container at a time"):
        await node.cri.create_container(pod, node.spec(second, name="intruder"))
    with pytest.raises(KubeletRefusal, match="container main of pod research/pod is still running"):
        await node.unprepare(second)
    await node.cri.stop(attempt_0)

    attempt_1 = await node.cri.run_container(pod, _spec(node, first, second, attempt=1))
    await node.cri.remove(attempt_0)
    await node.restart(node.stack.nri, node.stack.dra)

    assert await node.slices(attempt_1) == _MERGED
    assert (await node.load_library(attempt_1)).exit_code == 0
    metrics = await node.stack.nri.metrics()
    assert [name for name, count in metrics.items() if name.startswith("vgpu_nri_synchronize_faults_total") and count] == []
    await node.cri.remove_pod(pod)
    assert (node.partitions(first), node.partitions(second)) == ([], [])
    await node.unprepare(first)
    await node.unprepare(second)
    assert leftovers(node.stack) == []


async def test_container_of_two_claims_runs_each_hook_once(node: VgpuNode, tmp_path: Path) -> None:
    hook, calls = node.stack.node.smi.with_name("nvidia-cdi-hook"), tmp_path / "calls"
    hook.write_text(f'#!/bin/sh\n# NVIDIA_CTK_DEBUG update-ldcache enable-cuda-compat\necho "$1" >> {calls}\n')
    hook.chmod(0o755)
    try:
        first, second = await _claims(node)
        await node.cri.run_container(await node.run_pod(), _spec(node, first, second))
    finally:
        hook.unlink()

    assert calls.read_text().split() == ["enable-cuda-compat", "update-ldcache"]


async def _claims(node: VgpuNode) -> tuple[Manifest, Manifest]:
    """Two claims: both have a share of GPU 4, and one also has a share of GPU 6."""
    first = await node.prepare(Share(request="gpu", device="vgpu-4", cores="30", memory="8Gi"), name="first")
    second = await node.prepare(
        Share(request="gpu", device="vgpu-4", cores="20", memory="4Gi"),
        Share(request="more", device="vgpu-6", cores="10", memory="2Gi"),
        name="second",
    )
    return first, second


def _spec(node: VgpuNode, first: Manifest, second: Manifest, **asked: Any) -> ContainerSpec:
    devices = (*node.spec(first).cdi_devices, *node.spec(second).cdi_devices)
    return node.spec(first, **{**asked, "cdi_devices": devices})


def _binding(node: VgpuNode, claim: Manifest, pod: Pod) -> dict[str, Any]:
    found: dict[str, Any] = json.loads((node.partition(claim, pod) / "binding.json").read_text())
    return found
