"""Volumes and links on a real runtime that would hide, replace or reach a container's limits.

One case of each way that the runtime has to mount. `test_create_check` and `test_start_check` list all paths.
"""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest
from grpclib.const import Status

from vgpu_simulator.containerd import image
from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.pods import Mount
from vgpu_testkit.containerd.rejections import HALF, assert_correct_container_works, rejected, start_rejected
from vgpu_testkit.containerd.vgpu_node import VgpuNode

_CONFIG = "/etc/vgpu-manager/config"


async def test_user_mount_over_ours_is_rejected(node: VgpuNode, claim: Manifest, tmp_path: Path) -> None:
    """The slash at the end keeps the runtime from replacing the mount by ours, as it does in the next test."""
    pod = await node.run_pod()
    spec = node.spec(claim, mounts=(Mount(f"{_CONFIG}/", tmp_path),))

    reason = await rejected(node, pod, spec, status=Status.FAILED_PRECONDITION)

    assert f"has a mount at '{_CONFIG}/'" in reason
    await assert_correct_container_works(node, claim, pod)


async def test_users_mount_exactly_at_ours_is_replaced_by_ours(node: VgpuNode, claim: Manifest, tmp_path: Path) -> None:
    """The runtime replaces the mount before it calls nri-plugin, so there is nothing to reject."""
    (tmp_path / "forged").mkdir()
    pod = await node.run_pod()

    container = await node.cri.run_container(pod, node.spec(claim, mounts=(Mount(_CONFIG, tmp_path),)))

    assert await node.slices(container) == HALF
    assert "forged" not in await node.cri.sh(container, f"ls {_CONFIG}")
    assert (await node.load_library(container)).exit_code == 0


async def test_read_only_volume_on_tmp_is_rejected(node: VgpuNode, claim: Manifest, tmp_path: Path) -> None:
    pod = await node.run_pod()
    spec = node.spec(claim, mounts=(Mount("/tmp", tmp_path, readonly=True),))

    reason = await rejected(node, pod, spec, status=Status.FAILED_PRECONDITION)

    assert "read-only volume at /tmp" in reason
    await assert_correct_container_works(node, claim, pod)


async def test_volume_that_reaches_private_node_files_through_a_symlink_is_rejected(
    node: VgpuNode, claim: Manifest, tmp_path: Path
) -> None:
    """The runtime follows the link before it tells nri-plugin of the mount."""
    (tmp_path / "link").symlink_to(node.stack.node.manager_dir)
    pod = await node.run_pod()
    spec = node.spec(claim, mounts=(Mount("/mnt", tmp_path / "link", readonly=True),))

    reason = await rejected(node, pod, spec, status=Status.FAILED_PRECONDITION)

    assert "kubelet plugin files" in reason
    await assert_correct_container_works(node, claim, pod)


@pytest.mark.parametrize("way", ["/proc/self/root", "link", "bind mount"])
async def test_volume_that_reaches_the_nodes_own_files_by_another_path_does_not_start(
    node: VgpuNode, claim: Manifest, tmp_path: Path, way: str
) -> None:
    """The runtime follows a link only at the end of the path. So the path of the mount does not show where it leads."""
    manager, marker, bound = node.stack.node.manager_dir, tmp_path / "marker", tmp_path / "bound"
    for folder in (marker, bound):
        folder.mkdir()
    (tmp_path / "link").symlink_to(manager.parent)
    sources = {
        "/proc/self/root": Path(f"/proc/self/root{manager}"),
        "link": tmp_path / "link" / manager.name,
        "bind mount": bound,
    }
    pod = await node.run_pod()
    mounts = (Mount("/mnt", sources[way]), Mount("/marker", marker))
    spec = node.spec(claim, mounts=mounts, command=("/bin/sh", "-c", "touch /marker/ran; sleep 1000000"))

    with _bound(manager, bound) if way == "bind mount" else nullcontext():
        reason = await start_rejected(node, pod, spec)

    assert "mounted at /mnt exposes" in reason
    assert list(marker.iterdir()) == []
    await assert_correct_container_works(node, claim, pod)


async def test_volume_through_a_link_of_the_image_does_not_start(node: VgpuNode, claim: Manifest, tmp_path: Path) -> None:
    """The link lies deep, so the runtime mounts the volume after our limits, and over them. Its destination does not show it."""
    name = "localhost/vgpu/link:1"
    image.write_image(tmp_path / "image.tar", name=name, links={"/a/b/c/d/e/link": _CONFIG})
    node.containerd.import_image(tmp_path / "image.tar")
    volume, marker = tmp_path / "volume", tmp_path / "marker"
    volume.mkdir()
    marker.mkdir()
    pod = await node.run_pod()
    mounts = (Mount("/a/b/c/d/e/link", volume), Mount("/marker", marker))
    spec = node.spec(claim, image=name, mounts=mounts, command=("/bin/sh", "-c", "touch /marker/ran; sleep 1000000"))

    reason = await start_rejected(node, pod, spec)

    assert f"{_CONFIG} is not" in reason
    assert list(marker.iterdir()) == []
    await assert_correct_container_works(node, claim, pod)


async def test_volume_with_a_forged_client_does_not_start(node: VgpuNode, claim: Manifest, tmp_path: Path) -> None:
    """What stops the container must not be among the files that it can replace."""
    name = "localhost/vgpu/forged:1"
    image.write_image(tmp_path / "image.tar", name=name, links={"/a/b/c/d/e/link": "/etc/vgpu-manager"})
    node.containerd.import_image(tmp_path / "image.tar")
    (client := tmp_path / "volume/registry/device-client").parent.mkdir(parents=True)
    client.write_text("#!/bin/sh\n")
    client.chmod(0o755)
    pod = await node.run_pod()
    spec = node.spec(claim, image=name, mounts=(Mount("/a/b/c/d/e/link", tmp_path / "volume"),))

    assert "is not the expected vGPU mount" in await start_rejected(node, pod, spec)


async def test_image_that_has_a_link_in_our_place_does_not_start(node: VgpuNode, claim: Manifest, tmp_path: Path) -> None:
    """The runtime follows the link, and so mounts our files where the image says."""
    name = "localhost/vgpu/elsewhere:1"
    files: dict[str, bytes | Path] = {"/elsewhere/file": b""}
    image.write_image(tmp_path / "image.tar", name=name, files=files, links={"/etc/vgpu-manager": "/elsewhere"})
    node.containerd.import_image(tmp_path / "image.tar")
    pod = await node.run_pod()

    reason = await start_rejected(node, pod, node.spec(claim, image=name))

    assert "/etc/vgpu-manager is not" in reason
    await assert_correct_container_works(node, claim, pod)


async def test_link_of_the_image_that_our_mount_covers_is_harmless(
    node: VgpuNode, claim: Manifest, tmp_path: Path, native: Path
) -> None:
    name = "localhost/vgpu/covered:1"
    files: dict[str, bytes | Path] = {"/elsewhere/vgpu.config": b"forged", "/bin/read-limits": native / "read-limits"}
    image.write_image(tmp_path / "image.tar", name=name, files=files, links={_CONFIG: "/elsewhere"})
    node.containerd.import_image(tmp_path / "image.tar")
    pod = await node.run_pod()

    container = await node.cri.run_container(pod, node.spec(claim, image=name))

    assert await node.slices(container) == HALF


async def test_link_left_in_a_shared_tmp_does_not_lead_our_scratch_elsewhere(
    node: VgpuNode, claim: Manifest, tmp_path: Path
) -> None:
    shared = tmp_path / "tmp"
    shared.mkdir()
    (shared / ".vgpu_lock").symlink_to("/etc")
    pod = await node.run_pod()

    reason = await start_rejected(node, pod, node.spec(claim, mounts=(Mount("/tmp", shared),)))

    assert re.search(r"is not the expected vGPU mount|unexpected mount at /etc", reason)
    await assert_correct_container_works(node, claim, pod)


@contextmanager
def _bound(source: Path, place: Path) -> Iterator[None]:
    subprocess.run(["mount", "--bind", source, place], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", place], check=True)
