"""A private containerd for tests: finds the installed program, writes its configuration, starts and stops it.

Everything it has (state, sockets, CDI folder, logs) lies in one folder, so several can run beside each other and beside the
host's. Knows no pods: `cri` makes them. All calls block until containerd is up, or gone.
"""

import contextlib
import re
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

from vgpu_simulator.containerd import configuration
from vgpu_simulator.containerd.process import RuntimeFailed, RuntimeProcess, cache_folder, version_of

ContainerdFailed = RuntimeFailed

_SHIM = "containerd-shim-runc-v2"


def find_containerds() -> dict[str, Path]:
    """The containerd programs on this machine.

    "1.7" and "2" are from `make containerd`, "newest" is from `make containerd-newest`, and "path" is one on PATH >= 1.7.
    """
    found = {}
    for version in ("1.7", "2", "newest"):
        program = cache_folder("vgpu-containerd") / version / "usr/bin/containerd"
        if program.exists():
            found[version] = program
    on_path = shutil.which("containerd")
    if on_path and _release_of(Path(on_path)) >= (1, 7):
        found["path"] = Path(on_path)
    return found


def _release_of(program: Path) -> tuple[int, int]:
    major, minor, _ = version_of(program).split(".")
    return int(major), int(minor)


class Containerd(RuntimeProcess):
    """One containerd in a folder of its own."""

    name = "containerd"

    def stop(self) -> None:
        """Terminates containerd, its shims and the containers, and removes their cgroups, mounts and sockets."""
        self.signal(signal.SIGTERM)
        shim_sockets = self._shim_sockets()
        super().stop()
        for shim_socket in shim_sockets:
            shim_socket.unlink(missing_ok=True)

    def import_image(self, archive: Path) -> None:
        """Makes the image of an archive of `image.write_image` known to CRI under its name."""
        before = self._images_known_to_cri()
        self._ctr("images", "import", str(archive))
        # CRI hears of it by an event; its label on the image says that it has.
        self.wait_until(lambda: self._images_known_to_cri() >= before | self._images(), "take the image")

    def tag_image(self, name: str, further: str) -> None:
        """Gives an image a further name."""
        self._ctr("images", "tag", "--force", name, further)
        self.wait_until(lambda: further in self._images_known_to_cri(), "take the name")

    def configure(self) -> tuple[str | Path, ...]:
        places = configuration.Places(root=self.root, socket=self.socket, nri_socket=self.nri_socket, cdi_dir=self.cdi_dir)
        major = int(self.version.partition(".")[0])
        config = self.root / "config.toml"
        config.write_text(configuration.render(major, places, nri=self.nri, request_timeout=self.request_timeout, cni=self.cni))
        return "-c", config

    def has_image(self, name: str) -> bool:
        return name in self._images()

    def bundles(self) -> Iterator[Path]:
        return (self.root / "state/io.containerd.runtime.v2.task/k8s.io").glob("*")

    def is_monitor(self, arguments: list[bytes]) -> bool:
        return arguments[0].endswith(_SHIM.encode()) and str(self.socket).encode() in arguments

    def _ctr(self, *arguments: str) -> str:
        return self.run("ctr", "-a", str(self.socket), "-n", "k8s.io", *arguments)

    def _images(self) -> set[str]:
        return set(self._ctr("images", "ls", "-q").split())

    def _images_known_to_cri(self) -> set[str]:
        return {line.split()[0] for line in self._ctr("images", "ls").splitlines() if "io.cri-containerd.image=managed" in line}

    def answers(self) -> bool:
        try:
            self._ctr("version")
        except RuntimeFailed:
            return False
        return True

    def _shim_sockets(self) -> set[Path]:
        sockets = set()
        for bundle in self.bundles():
            for note in ("address", "bootstrap.json"):  # 1.7 and 2.x
                with contextlib.suppress(FileNotFoundError):
                    sockets |= {Path(path) for path in re.findall(r"unix://([^\s\"]+)", (bundle / note).read_text())}
        return sockets
