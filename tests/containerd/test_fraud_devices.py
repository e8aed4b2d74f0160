"""Devices, privileges and names that a vGPU container must not have, and false registrations: one case of each."""

import asyncio
import os
import stat
from pathlib import Path

import pytest
from grpclib.const import Status

from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_simulator.pods import ContainerSpec, Device, Mount
from vgpu_testkit.containerd.rejections import assert_correct_container_works, rejected, start_rejected
from vgpu_testkit.containerd.vgpu_node import IMAGE, VgpuNode, until


async def test_another_gpus_node_is_found_under_any_name(node: VgpuNode, claim: Manifest, tmp_path: Path) -> None:
    os.mknod(tmp_path / "harmless", stat.S_IFCHR | 0o666, os.makedev(195, 3))
    pod = await node.run_pod()
    devices = (Device("/dev/harmless", str(tmp_path / "harmless")),)

    reason = await rejected(node, pod, node.spec(claim, devices=devices), status=Status.FAILED_PRECONDITION)

    assert "also sees /dev/nvidia3" in reason
    await assert_correct_container_works(node, claim, pod)


async def test_privileged_container_is_rejected(node: VgpuNode, claim: Manifest) -> None:
    pod = await node.run_pod(privileged=True)

    reason = await rejected(node, pod, node.spec(claim, privileged=True), status=Status.FAILED_PRECONDITION)

    assert "container main of pod research/pod is privileged" in reason
    await assert_correct_container_works(node, claim, pod)


@pytest.mark.parametrize("capability", ["SYS_ADMIN", "ALL"])
async def test_container_that_may_change_its_mounts_does_not_start(node: VgpuNode, claim: Manifest, capability: str) -> None:
    pod = await node.run_pod()
    # Test machines often lack SYS_RESOURCE. CRI-O would request it anyway.
    spec = node.spec(claim, add_capabilities=(capability,), drop_capabilities=("SYS_RESOURCE",))

    reason = await start_rejected(node, pod, spec)

    assert "research/pod has the capability SYS_ADMIN" in reason
    await assert_correct_container_works(node, claim, pod)


async def test_runtime_handler_that_is_not_listed_is_rejected(node: VgpuNode, claim: Manifest) -> None:
    pod = await node.run_pod(runtime_handler="sandboxed")

    reason = await rejected(node, pod, node.spec(claim), status=Status.FAILED_PRECONDITION)

    assert "runs under runtime handler 'sandboxed'" in reason
    assert "these handlers are allowed: the default one, nvidia*" in reason
    await assert_correct_container_works(node, claim, await node.run_pod("plain"))


async def test_container_name_that_is_not_a_dns_label_is_rejected(node: VgpuNode, claim: Manifest) -> None:
    pod = await node.run_pod()

    reason = await rejected(node, pod, node.spec(claim, name="../../escape"), status=Status.INVALID_ARGUMENT)

    assert "container name is '../../escape'" in reason
    await assert_correct_container_works(node, claim, pod)


async def test_registration_for_another_pod_is_rejected(node: VgpuNode, claim: Manifest) -> None:
    victims_claim = await node.prepare(Share(request="gpu", device="vgpu-6"), name="victims")
    pod, victim = await node.run_pod(), await node.run_pod("victim")
    liar = await node.cri.run_container(pod, node.spec(claim))
    await node.cri.run_container(victim, node.spec(victims_claim))
    before = node.recorded_pids(victims_claim, victim)

    rejected = await node.register(liar, pod_uid=victim.spec.uid)

    assert rejected.exit_code == 1
    assert f"the request specifies pod {victim.spec.uid}, but process " in rejected.stderr
    assert f" is in pod {pod.spec.uid}" in rejected.stderr
    assert node.recorded_pids(victims_claim, victim) == before


async def test_registration_from_a_container_without_a_partition_is_not_answered(node: VgpuNode, claim: Manifest) -> None:
    """Only a container without a vGPU may mount another's socket directory; it brings the client itself."""
    others, other_pod = await node.prepare(Share(request="gpu", device="vgpu-6"), name="others"), await node.run_pod("other")
    await node.cri.run_container(other_pod, node.spec(others))
    registry = node.partition(others, other_pod) / "registry"
    pod = await node.run_pod()
    spec = ContainerSpec(image=IMAGE, mounts=(Mount("/etc/vgpu-manager/registry", registry, readonly=True),))
    stranger = await node.cri.run_container(pod, spec)

    asking = asyncio.create_task(node.register(stranger, pod_uid=pod.spec.uid))
    reason = f"no partition is bound to container {stranger}"
    await until(lambda: _is_held(node, reason), "the registration is held")
    await node.cri.stop(stranger)

    assert (await asking).exit_code != 0
    await node.cri.remove_pod(other_pod)
    await assert_correct_container_works(node, claim, pod)


async def _is_held(node: VgpuNode, reason: str) -> bool:
    return any(call["reason"] == reason for call in await node.stack.registry.debug("held"))
