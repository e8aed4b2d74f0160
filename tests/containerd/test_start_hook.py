"""CRI-O's start hook, where a container or the runtime's configuration could get in its way."""

import asyncio
from pathlib import Path

import pytest
from grpclib.exceptions import GRPCError

from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.pods import Mount
from vgpu_testkit.containerd.rejections import HALF, start_rejected
from vgpu_testkit.containerd.vgpu_node import VgpuNode

pytestmark = [pytest.mark.crio, pytest.mark.parametrize("containerd_process", ["crio"], indirect=True)]


async def test_restricted_container_passes_the_hook(node: VgpuNode, claim: Manifest) -> None:
    spec = node.spec(claim, run_as_user=1000680000, drop_capabilities=("ALL",), readonly_rootfs=True)

    container = await node.cri.run_container(await node.run_pod(), spec)

    assert await node.slices(container) == HALF


async def test_root_with_all_file_capabilities_does_not_pass_unapproved(node: VgpuNode, claim: Manifest, tmp_path: Path) -> None:
    command = ("/bin/sh", "-c", "touch /marker/ran")
    spec = node.spec(claim, add_capabilities=("SYS_ADMIN", "DAC_OVERRIDE"), mounts=(Mount("/marker", tmp_path),), command=command)

    assert "SYS_ADMIN" in await start_rejected(node, await node.run_pod(), spec)
    assert not (tmp_path / "ran").exists()


async def test_runtime_that_forbids_hooks_creates_no_container_with_a_share(node: VgpuNode, claim: Manifest) -> None:
    (settings := node.containerd.root / "crio.conf.d/validator.conf").write_text(
        "[crio.nri.default_validator]\nnri_enable_default_validator = true\nnri_validator_reject_oci_hook_adjustment = true\n"
    )
    try:
        await asyncio.to_thread(node.containerd.restart)
        await node.restart(node.stack.nri)
        async with Cri(node.containerd.socket) as cri:
            with pytest.raises(GRPCError, match="attempted restricted OCI hook injection"):
                await cri.create_container(await cri.run_pod(), node.spec(claim))
    finally:
        settings.unlink()
        await asyncio.to_thread(node.containerd.restart)
