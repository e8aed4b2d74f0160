"""What a private containerd and a private CRI-O have in common: the process, its log, and the cleanup of its containers.

All state, sockets and logs are in one folder, so several runtimes can run beside each other and beside the host's.
All calls block.
"""

import contextlib
import json
import os
import re
import signal
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import ClassVar

from vgpu_simulator.containerd import configuration, image, pod_cgroups
from vgpu_simulator.polling import PATIENCE_S

# 108 bytes of sun_path, less the final NUL.
_SOCKET_PATH_BYTES = 107
_POLL_S = 0.02


class RuntimeFailed(Exception):
    """Raised when the container runtime does not do what a test depends on; includes the end of its log."""


def cache_folder(name: str) -> Path:
    """The folder that `cache_folder` of tests/support/packages.sh creates for this name."""
    base = os.environ.get("XDG_CACHE_HOME") or (f"{home}/.cache" if (home := os.environ.get("HOME")) else "/var/cache")
    return Path(base) / name


def version_of(program: Path) -> str:
    """The version that a runtime's program reports, as "2.1.9"."""
    shown = subprocess.run([program, "--version"], check=True, capture_output=True, text=True).stdout
    number = re.search(r"\d+\.\d+\.\d+", shown)
    if number is None:
        raise RuntimeFailed(f"{program} --version prints {shown.strip()!r}")
    return number[0]


class RuntimeProcess(ABC):
    """One container runtime in a folder of its own.

    `command_prefix` is a program that executes the runtime, as nsenter does. `nri` applies to the next start.
    """

    name: ClassVar[str]
    """The name that the runtime reports through CRI and NRI."""

    def __init__(
        self,
        program: Path,
        root: Path,
        *,
        cdi_dir: Path | None = None,
        nri: bool = True,
        request_timeout: str = "2s",
        cni: configuration.Cni | None = None,
        command_prefix: tuple[str, ...] = (),
    ) -> None:
        self.root = root
        self.socket = root / f"{self.name}.sock"
        self.nri_socket = root / "nri/nri.sock"
        self.cdi_dir = cdi_dir or root / "cdi"
        self.version = version_of(program)
        self.version_text = f"{self.name} {self.version}"
        self.program = program
        self.nri = nri
        self.request_timeout = request_timeout
        self.cni = cni
        self._command_prefix = command_prefix
        self._log = root / f"{self.name}.log"
        self._process: subprocess.Popen[bytes] | None = None
        longest = f"{self.socket}.ttrpc"  # containerd's second socket
        if len(longest.encode()) > _SOCKET_PATH_BYTES:
            raise ValueError(f"{longest} is longer than a unix socket's path may be ({_SOCKET_PATH_BYTES} bytes)")

    @property
    def pid(self) -> int | None:
        """The runtime's own process; None while it does not run."""
        return self._process.pid if self._process and self._process.poll() is None else None

    def start(self) -> None:
        """Starts the runtime on the state in its folder and imports the base image. Does nothing if it is running."""
        if self.pid is not None:
            return
        pod_cgroups.keep_parents(self._keeper)
        for folder in ("root", "state", "nri", "nri-plugins", "nri-conf.d"):
            (self.root / folder).mkdir(parents=True, exist_ok=True)
        self.cdi_dir.mkdir(parents=True, exist_ok=True)
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                [*self._command_prefix, self.program, *self.configure()],
                env=self._environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.wait_until(self.answers, "answer")
        if not self.has_image(image.BASE_IMAGE):
            archive = self.root / "base-image.tar"
            image.write_image(archive)
            self.import_image(archive)
            archive.unlink()

    def kill(self) -> None:
        """Kills only the runtime, with SIGKILL. Containers keep running."""
        self.signal(signal.SIGKILL)

    def restart(self) -> None:
        """Restarts only the runtime, as its service manager does. Containers keep running."""
        self.signal(signal.SIGTERM)
        self.start()

    def stop(self) -> None:
        """Terminates the runtime, the containers and their monitors, and removes their cgroups and mounts.

        The files in the folder stay. Idempotent.
        """
        self.signal(signal.SIGTERM)
        pod_uids = self._pods_left()
        for pid in self._monitors():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for uid in pod_uids:
            pod_cgroups.remove(uid)
        pod_cgroups.release_parents(self._keeper)
        for mount_point in _mount_points_below(self.root):
            subprocess.run(["umount", "-l", mount_point], check=False, capture_output=True)

    @abstractmethod
    def import_image(self, archive: Path) -> None:
        """Makes the images in an archive available to CRI under their names."""

    @abstractmethod
    def tag_image(self, name: str, further: str) -> None:
        """Gives an image an additional name."""

    def log_tail(self, lines: int = 30) -> str:
        """The last lines of what the runtime wrote."""
        if not self._log.exists():
            return ""
        return "\n".join(self._log.read_text(errors="replace").splitlines()[-lines:])

    def log_size(self) -> int:
        """How much the runtime has written so far, in bytes: what `log_since` takes."""
        return self._log.stat().st_size if self._log.exists() else 0

    def log_since(self, size_bytes: int) -> str:
        """What the runtime wrote after its log had that size."""
        with self._log.open("rb") as log:
            log.seek(size_bytes)
            return log.read().decode(errors="replace")

    @property
    def _keeper(self) -> str:
        return f"of{self.root}".replace("/", "-")

    @abstractmethod
    def configure(self) -> tuple[str | Path, ...]:
        """Writes the configuration; the arguments with which the runtime reads it."""

    @abstractmethod
    def answers(self) -> bool: ...

    @abstractmethod
    def has_image(self, name: str) -> bool: ...

    @abstractmethod
    def bundles(self) -> Iterator[Path]:
        """The OCI bundles of the containers that the runtime has not removed."""

    @abstractmethod
    def is_monitor(self, arguments: list[bytes]) -> bool:
        """Whether this is the command line of one of this runtime's shims or conmons, which outlive it."""

    def run(self, *command: str) -> str:
        """The output of a tool that is installed beside the runtime."""
        done = subprocess.run(command, env=self._environment(), capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeFailed(f"{' '.join(command)}: {done.stderr.strip()}\n{self.log_tail()}")
        return done.stdout

    def signal(self, number: signal.Signals) -> None:
        """Signals the runtime's process, if it runs, and waits until it exits."""
        if self._process is None or self.pid is None:
            return
        self._process.send_signal(number)
        try:
            self._process.wait(PATIENCE_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
            raise RuntimeFailed(f"{self.version_text} did not exit within {PATIENCE_S:g} s\n{self.log_tail()}") from None

    def wait_until(self, holds: Callable[[], bool], what: str) -> None:
        deadline = time.monotonic() + PATIENCE_S
        while not holds():
            if self.pid is None:
                raise RuntimeFailed(f"{self.version_text} ended by itself\n{self.log_tail()}")
            if time.monotonic() > deadline:
                raise RuntimeFailed(f"{self.version_text} did not {what} within {PATIENCE_S:g} s\n{self.log_tail()}")
            time.sleep(_POLL_S)

    def _environment(self) -> dict[str, str]:
        # The runtime finds its helpers through PATH, and they must be of the same release.
        return {**os.environ, "PATH": f"{self.program.parent}:/usr/sbin:/usr/bin:/sbin:/bin"}

    def _pods_left(self) -> set[str]:
        pod_uids = set()
        for bundle in self.bundles():
            with contextlib.suppress(FileNotFoundError, json.JSONDecodeError):
                cgroup = Path(json.loads((bundle / "config.json").read_text())["linux"]["cgroupsPath"])
                pod_uids.add(cgroup.parent.name.removeprefix("pod"))
        return pod_uids

    def _monitors(self) -> Iterator[int]:
        for folder in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if self.is_monitor((folder / "cmdline").read_bytes().split(b"\0")):
                    yield int(folder.name)


def _mount_points_below(folder: Path) -> list[str]:
    """The mounts below the folder, the innermost first."""
    points = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines()]
    return [point for point in reversed(points) if point.startswith(f"{folder}/")]
