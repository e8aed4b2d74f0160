"""Builds and runs C programs for this machine, or with the real glibc 2.17 that `make test-library-platforms` fetches."""

import hashlib
import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

from vgpu_testkit.library.container import REPOSITORY, SHIPPED
from vgpu_testkit.nvidia import parts

_MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}


@dataclass(frozen=True, kw_only=True)
class Platform:
    """An architecture and a glibc. Programs of another architecture run in QEMU, which needs the old glibc."""

    architecture: str = SHIPPED
    has_old_glibc: bool = False

    @property
    def compiler(self) -> list[str]:
        if not self.has_old_glibc:
            return ["gcc"]
        lock = hashlib.sha256((REPOSITORY / "library/requirements.lock").read_bytes()).hexdigest()
        zig = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-library", lock, "ziglang/zig")
        return [str(zig), "cc", "-target", f"{_MACHINES[self.architecture]}-linux-gnu.2.17"]

    @property
    def glibc(self) -> Path:
        """The folder with the old glibc's libraries."""
        return parts.old_glibc(_MACHINES[self.architecture])

    def compile(self, output: Path, *arguments: str | Path) -> None:
        output.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run([*self.compiler, "-O2", "-w", "-D_GNU_SOURCE", "-o", output, *arguments], check=True)

    def loader(self, *folders: str | Path) -> list[str]:
        """Returns the command that runs a program with the libraries of these folders. An old glibc must be among them."""
        path = ":".join(map(str, folders))
        if not self.has_old_glibc:
            return ["env", f"LD_LIBRARY_PATH={path}"]
        emulator = [] if self.architecture == SHIPPED else [f"qemu-{_MACHINES[self.architecture]}-static"]
        return [*emulator, str(self.glibc / "ld-2.17.so"), "--library-path", path]


OLDEST = {architecture: Platform(architecture=architecture, has_old_glibc=True) for architecture in _MACHINES}
