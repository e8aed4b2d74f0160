"""A share's library and settings reach programs that do not read /etc/ld.so.preload, or that run after a login."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator.containerd import image
from vgpu_simulator.node.manifests import Share
from vgpu_simulator.pods import Mount
from vgpu_simulator.runtime.images import glibc_files
from vgpu_testkit.containerd.vgpu_node import VgpuNode

_IMAGE = "localhost/vgpu/logins:1"
_LOADER = "/lib64/ld-linux-x86-64.so.2"
_PROFILE = {"/etc/profile": Path("/etc/profile")}  # like that of every distribution, it reads /etc/profile.d
_SHOW = "echo $CUDA_SM_SHARED_BUCKET $OMP_TOOL $TRITON_LIBCUDA_PATH $OWN"


async def _run(
    node: VgpuNode, tmp_path: Path, files: Mapping[str, bytes | Path], links: Mapping[str, str] | None = None, **spec: Any
) -> str:
    image.write_image(tmp_path / "image.tar", name=_IMAGE, files=files, links=links)
    node.containerd.import_image(tmp_path / "image.tar")
    claim = await node.prepare(Share(request="gpu", device="vgpu-5", memory="4Gi"))
    return await node.cri.run_container(await node.run_pod(), node.spec(claim, image=_IMAGE, **spec))


async def test_login_gets_the_drivers_settings_and_none_for_the_built_in_library(node: VgpuNode, tmp_path: Path) -> None:
    container = await _run(node, tmp_path, _PROFILE)

    assert await node.cri.sh(container, f"su - nobody -c '{_SHOW}'") == "/usr/lib64\n"


@pytest.mark.usefixtures("external")
async def test_login_gets_the_settings_of_the_external_library_beside_the_images_own(node: VgpuNode, tmp_path: Path) -> None:
    """As in an image that Nix has built, /etc/profile.d is a symlink."""
    files = {**_PROFILE, "/opt/profile.d/own.sh": b"export OWN=kept\n"}
    container = await _run(node, tmp_path, files, {"/etc/profile.d": "/opt/profile.d"}, readonly_rootfs=True)

    assert await node.cri.sh(container, f"env -i /bin/sh -c '{_SHOW}'") == "\n"
    assert await node.cri.sh(container, f"su - nobody -c '{_SHOW}'") == "TRUE disabled /usr/lib64 kept\n"
    assert await node.cri.sh(container, f"OMP_TOOL=enabled sh -lc '{_SHOW}'") == "TRUE enabled /usr/lib64 kept\n"


async def test_container_with_a_read_only_volume_for_profiles_starts_and_can_read_the_settings(
    node: VgpuNode, tmp_path: Path
) -> None:
    volume = tmp_path / "volume"
    volume.mkdir()
    (volume / "own.sh").write_text(". /etc/vgpu-manager/profile.sh; export OWN=kept\n")

    container = await _run(node, tmp_path, _PROFILE, mounts=(Mount("/etc/profile.d", volume, readonly=True),))

    assert await node.cri.sh(container, f"su - -c '{_SHOW}'") == "/usr/lib64 kept\n"


def _nix_loader() -> bytes:
    """This machine's loader, with another preload list. Nix's name is too long to patch in, so the image links to it."""
    loader = Path(_LOADER).read_bytes()
    assert b"/etc/ld.so.preload\0" in loader
    return loader.replace(b"/etc/ld.so.preload\0", b"/etc/nixos.preload\0")


async def test_program_that_was_built_with_nix_has_its_limit(node: VgpuNode, tmp_path: Path, native: Path) -> None:
    files = {**glibc_files(native / "cuda-shell"), _LOADER: _nix_loader(), "/bin/cuda-shell": native / "cuda-shell"}

    container = await _run(node, tmp_path, files, {"/etc/nixos.preload": "ld-nix.so.preload"})

    assert await node.cri.sh(container, "echo total | cuda-shell") == "4096\n"
