"""Runs the driver's program nvidia-cuda-mps-control: as the daemon in the background, and to send commands to a daemon.

The program is linked to the C library only, so it runs in our container as it is. It starts the driver's program
nvidia-cuda-mps-server, which it finds through PATH, and which loads libcuda. That server must not find the host's C library
beside the driver's libraries: it would not fit the loader of our container. So it gets a directory with links to the driver's
libraries alone.

The program exits with 0 even if it did not understand a command. Only its output shows the failure.
Source: the program of the drivers 535.261.03 and 550.163.01; its manual page.
"""

import fcntl
import os
import re
import shutil
import struct
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from vgpu_daemon.kernel.child_process import run_with_timeout
from vgpu_daemon.kernel.tenant_files import open_regular
from vgpu_gpus.driver.root import PROGRAM_SEARCH, DriverRoot
from vgpu_gpus.driver_files import find_nvml
from vgpu_gpus.mps.paths import ENV_PIPES
from vgpu_gpus.mps.pipe_directory import pin_sockets
from vgpu_gpus.mps.processes import ENV_LOGS
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid

PROBE_COMMAND = "get_default_active_thread_percentage"
_NAME = "nvidia-cuda-mps-control"
_LIBRARIES = re.compile(r"lib(cuda|nvidia-.*)\.so.*")
_MAX_OUTPUT_BYTES, _MAX_REASON = 1 << 16, 300
_START_S = 30.0
_FLOCK = "hhqqi4x"  # struct flock on 64-bit Linux: type, whence, start, length, pid


class ControlProgram:
    """Runs the control program under `driver_root`. `answer_s` is the timeout for a response, which takes about 10 ms."""

    def __init__(self, driver_root: Path, *, answer_s: float = 5.0) -> None:
        self._driver_root = driver_root
        self._answer_s = answer_s

    def start(self, gpus: Sequence[GpuUuid], *, pipes: Path, logs: Path, libraries: Path, options: Sequence[str] = ()) -> None:
        """Starts a daemon, and returns when clients can connect. The daemon counts its GPUs in the order of `gpus`, from 0.

        `libraries` is the directory for the links. Daemons that run already may use it, too.

        Raises:
            NotReady: the driver is incomplete, or the program fails to start.
        """
        program = self._find()
        self._link_libraries(libraries)
        self._run(
            [program, "-d", *options],
            env={
                ENV_PIPES: str(pipes),
                ENV_LOGS: str(logs),
                "CUDA_VISIBLE_DEVICES": ",".join(gpus),
                "LD_LIBRARY_PATH": str(libraries),
                "PATH": self._path,
            },
            within_s=_START_S,
        )

    def ask(self, pipes: Path, *commands: str, later_s: float = 0.0, is_daemon: Callable[[int], bool] | None = None) -> list[str]:
        """Sends commands to a daemon and returns its response lines, up to 64 KiB. A command can have none or several.

        `later_s` is how much longer the daemon may take, because the command itself makes it wait. With `is_daemon`, the commands
        go only to a process whose PID it accepts. Without it, the response may come from a client.

        Raises:
            NotReady: there is no program or no daemon, or the daemon does not answer in time.
            StorageFailed: the MPS root is full.
        """
        program = self._find()
        with pin_sockets(pipes, is_daemon) as pinned:
            within_s = self._answer_s + later_s
            return self._run([program], env={ENV_PIPES: pinned.directory}, commands=commands, within_s=within_s, fds=pinned.fds)

    @property
    def _path(self) -> str:
        return os.pathsep.join(str(self._driver_root / directory) for directory in PROGRAM_SEARCH)

    def _find(self) -> str:
        program = shutil.which(_NAME, path=self._path)
        if program is None:
            raise NotReady(
                f"no {_NAME} under {self._driver_root} (--driver-root); install the driver's package that has it, such as "
                "nvidia-compute-utils or nvidia-cuda-mps"
            )
        return program

    def _run(
        self,
        command: list[str],
        *,
        env: Mapping[str, str],
        within_s: float,
        commands: Sequence[str] = (),
        fds: Sequence[int] = (),
    ) -> list[str]:
        """The lines that the program prints."""
        stdin = "".join(f"{line}\n" for line in commands)
        try:
            done = run_with_timeout(
                command, env=env, timeout_s=within_s, stdin=stdin, pass_fds=fds, max_output_bytes=_MAX_OUTPUT_BYTES
            )
        except subprocess.TimeoutExpired as exc:
            raise NotReady(f"{_NAME} timed out after {within_s:g} s") from exc
        except OSError as exc:
            raise NotReady(f"cannot run {command[0]}: {exc.strerror}") from exc
        if done.returncode != 0:
            reason = (done.stdout + done.stderr).strip()[:_MAX_REASON] or f"exit code {done.returncode}"
            raise NotReady(f"{_NAME} failed: {reason}")
        return done.stdout.splitlines()

    def _link_libraries(self, directory: Path) -> None:
        if find_nvml(self._driver_root) is None:
            raise NotReady(
                f"no libraries of an NVIDIA driver under {self._driver_root} (--driver-root): is the driver installed?"
            )
        directory.mkdir(exist_ok=True)
        root = DriverRoot(self._driver_root)
        names = {name for _, name in root.entries(root.library_dirs(), _LIBRARIES)}
        paths_by_name = {name: self._driver_root / path for name in names if (path := root.find_library(name))}
        for link in directory.iterdir():
            if not link.is_symlink() or link.readlink() != paths_by_name.get(link.name):
                link.unlink()
        for name, library in paths_by_name.items():
            if not (directory / name).is_symlink():
                (directory / name).symlink_to(library)


def find_daemon(pipes: Path) -> int | None:
    """The PID that holds the daemon's lock in this directory. None if no process does.

    A daemon that hangs is found too. A client can replace the file and lock it, so the PID is untrusted. It is 0 if the holder is
    in a PID namespace that this process does not see. The kernel reports -1 for an open file description lock.
    """
    try:
        fd = open_regular(pipes / "control_lock")
    except OSError:
        return None
    try:
        held = fcntl.fcntl(fd, fcntl.F_GETLK, struct.pack(_FLOCK, fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0))
    finally:
        os.close(fd)
    kind, _, _, _, pid = struct.unpack(_FLOCK, held)
    return None if kind == fcntl.F_UNLCK or pid < 0 else int(pid)
