"""Programs in a container find the driver's libraries, whatever libc the image has, and have their limit with each."""

import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from vgpu_simulator.containerd import image
from vgpu_simulator.node.manifests import Share
from vgpu_testkit.containerd.vgpu_node import VgpuNode

_IMAGE = "localhost/vgpu/loader:1"
_PROGRAM = "/bin/open-libraries"
_NAMES = ("libcuda.so.1", "libcuda.so.550.90.07", "libnvidia-ml.so.1", "libnvidia-ml.so.550.90.07")
_GLIBC = Path("/lib64/ld-linux-x86-64.so.2")


def _libc_in(directory: str) -> dict[str, Path]:
    return {f"{directory}/libc.so.6": Path("/lib/x86_64-linux-gnu/libc.so.6")}


def _red_hats_loader() -> bytes:
    """This machine's loader, with the directories that Red Hat's looks into. Slashes keep the length of each path."""
    loader = _GLIBC.read_bytes()
    assert b"\0/lib/x86_64-linux-gnu/\0/usr/lib/x86_64-linux-gnu/\0/lib/\0/usr/lib/\0" in loader
    for ours, theirs in (
        (b"/usr/lib/x86_64-linux-gnu/", b"/usr/lib64"),
        (b"/lib/x86_64-linux-gnu/", b"/lib64"),
        (b"/usr/lib/", b"/usr/l64/"),
        (b"/lib/", b"/l64/"),
    ):
        loader = loader.replace(b"\0" + ours + b"\0", b"\0" + theirs.ljust(len(ours), b"/") + b"\0")
    return loader


@dataclass(frozen=True, slots=True, kw_only=True)
class _Case:
    """An image by the libc that it has, and the directory in which its loader finds the driver."""

    files: Mapping[str, bytes | Path]
    found_in: str
    links: Mapping[str, str] = field(default_factory=dict)
    loader: tuple[str, ...] = ()


_DEBIAN: Mapping[str, bytes | Path] = {str(_GLIBC): _GLIBC, **_libc_in("/lib/x86_64-linux-gnu")}
_CASES = {
    "Debian": _Case(files=_DEBIAN, found_in="/usr/lib/x86_64-linux-gnu"),
    "Red Hat": _Case(files={str(_GLIBC): _red_hats_loader(), **_libc_in("/usr/lib64")}, found_in="/usr/lib64"),
    "Arch, where one directory is a link to another": _Case(
        files={str(_GLIBC): _red_hats_loader(), **_libc_in("/usr/lib")},
        links={"/usr/lib64": "lib"},
        found_in="/usr/lib64",
    ),
    "musl": _Case(
        files={"/lib/ld-musl-x86_64.so.1": Path("/lib/ld-musl-x86_64.so.1")},
        found_in="/usr/lib",
        loader=("/lib/ld-musl-x86_64.so.1",),
    ),
    # As an image is that was made from a container with another driver: empty files where its libraries were mounted.
    "Debian with the remains of another driver": _Case(
        files={
            **_DEBIAN,
            "/usr/lib/x86_64-linux-gnu/libcuda.so.470.82.01": b"",
            "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1": b"",
        },
        links={"/usr/lib/x86_64-linux-gnu/libcuda.so.1": "libcuda.so.470.82.01"},
        found_in="/usr/lib/x86_64-linux-gnu",
    ),
}


@pytest.mark.parametrize("libc", _CASES)
async def test_loader_finds_the_driver_and_keeps_the_pods_own_path(
    node: VgpuNode, native: Path, tmp_path: Path, libc: str
) -> None:
    case = _CASES[libc]
    files = {**case.files, _PROGRAM: native / "open-libraries", "/bin/cuda-shell": native / "cuda-shell"}
    image.write_image(tmp_path / "image.tar", name=_IMAGE, files=files, links=case.links)
    node.containerd.import_image(tmp_path / "image.tar")
    claim = await node.prepare(Share(request="gpu", device="vgpu-5", memory="4Gi"))
    own_path = {"LD_LIBRARY_PATH": "/usr/local/nvidia/lib:/opt/own/lib"}
    spec = node.spec(claim, image=_IMAGE, env=own_path, run_as_user=1000, readonly_rootfs=True)

    container = await node.cri.run_container(await node.run_pod(), spec)

    assert "LD_LIBRARY_PATH=/usr/local/nvidia/lib:/opt/own/lib\n" in await node.cri.sh(container, "env")
    for program in ((_PROGRAM,), ("/bin/env", "-u", "LD_LIBRARY_PATH", _PROGRAM)):
        opened = await node.cri.exec(container, *_run(case, program), *_NAMES)
        found = [posixpath.normpath(path) for path in opened.output_of(_PROGRAM).splitlines()]
        # The same path twice: the loader has seen that both names are one library.
        assert found == [f"{case.found_in}/{name}" for name in ("libcuda.so.1",) * 2 + ("libnvidia-ml.so.1",) * 2]
    assert await node.cri.sh(container, f"echo fill | {' '.join(case.loader)} /bin/cuda-shell") == "3584\n"


def _run(case: _Case, program: tuple[str, ...]) -> tuple[str, ...]:
    """The command that has the image's own loader run the program."""
    return (*program[:-1], *case.loader, program[-1])
