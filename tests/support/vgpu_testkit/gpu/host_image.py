"""An image whose programs are this machine's, so that no registry is needed. It has none of the driver's files: CDI adds those.

The image has only links into /host/usr, where a container mounts the machine's /usr. The test kit and the Pythons keep their
paths.
"""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.containerd.process import RuntimeProcess
from vgpu_simulator.pods import ContainerSpec, Mount
from vgpu_testkit.gpu.shares import FRAMEWORKS_PYTHON

NAME = "localhost/vgpu/host:1"

_KIT = Path(__file__).parents[1]
_MULTIARCH = f"{os.uname().machine}-linux-gnu"
_LIBRARIES = f"/usr/lib/{_MULTIARCH}"
_LINKED = ("/usr/bin", "/usr/sbin", "/usr/lib", "/usr/lib64", _LIBRARIES, "/usr/share", "/usr/local/bin", "/usr/local/lib")
_WRITTEN_BY_CDI = (_MULTIARCH, "firmware", "gbm", "vdpau", "glvnd", "egl")
_DRIVER_FILE = re.compile(r"libcuda\.|libcudadebugger|libnvidia-|libnvcuvid|libnvoptix|.*_nvidia\.|libGLX_indirect|nvidia")


@dataclass(frozen=True, slots=True, kw_only=True)
class HostImage:
    """The image's links, and the mounts that each of its containers needs."""

    links: dict[str, str]
    mounts: tuple[Mount, ...]
    frameworks_python: str


def plan_image(folder: Path) -> HostImage:
    """Reads this machine's /usr. `folder` gets the empty files that cover the driver's."""
    links = {"/lib": "usr/lib", "/lib64": "usr/lib64", "/sbin": "usr/sbin"}
    links |= {path: f"/host{path}" for path in ("/usr/include", "/usr/libexec", "/usr/local/include")}
    hidden = {Path("/usr/local/nvidia")}
    for entry in (entry for path in _LINKED for entry in Path(path).glob("*")):
        real = Path(os.path.realpath(entry))
        if _DRIVER_FILE.match(entry.name) or _DRIVER_FILE.match(real.name):
            hidden |= set() if entry.is_symlink() else {real}
        elif entry.name not in _WRITTEN_BY_CDI and real.is_relative_to("/usr") and real.exists():
            links[str(entry)] = f"/host{real}"
    (folder / "no-files").mkdir()
    (folder / "no-bytes").touch()
    sources = {"/host/usr": Path("/usr")}
    sources |= {f"/host{path}": folder / ("no-files" if path.is_dir() else "no-bytes") for path in hidden if path.exists()}
    python, *prefixes = _locate_frameworks()
    sources |= {str(path): path for path in map(Path, (_KIT, sys.base_prefix, *prefixes)) if not path.is_relative_to("/usr")}
    mounts = tuple(Mount(target, source, readonly=True) for target, source in sources.items())
    return HostImage(links=links, mounts=mounts, frameworks_python=python)


async def import_image(containerd: RuntimeProcess, host: HostImage, folder: Path) -> None:
    """Imports the image. A first container creates its loader cache, in which Triton looks for libcuda."""
    files = {"/etc/ld.so.conf": f"/usr/local/lib\n/lib/{_MULTIARCH}\n{_LIBRARIES}\n".encode()}
    archive, first = folder / "image.tar", "localhost/vgpu/uncached:1"
    image.write_image(archive, name=first, files=files, links=host.links)
    containerd.import_image(archive)
    async with Cri(containerd.socket) as cri:
        pod = await cri.run_pod()
        container = await cri.run_container(pod, ContainerSpec(image=first, mounts=(*host.mounts, Mount("/out", folder))))
        (await cri.exec(container, "/sbin/ldconfig", "-X", "-C", "/out/ld.so.cache", timeout_s=60)).output_of("ldconfig")
        await cri.remove_pod(pod)
    image.write_image(archive, name=NAME, files=files | {"/etc/ld.so.cache": folder / "ld.so.cache"}, links=host.links)
    containerd.import_image(archive)


def _locate_frameworks() -> list[str]:
    """Returns the frameworks' Python, followed by its directories. The command in PATH may be a wrapper."""
    script = "import sys; print(sys.executable, sys.prefix, sys.base_prefix, sep='\\n')"
    return subprocess.check_output([FRAMEWORKS_PYTHON, "-c", script], text=True).splitlines()
