"""Runs programs as a share's container sees them: with /etc/ld.so.preload, the limits file, the ledger, and a driver.

The library reads no environment variable, so each process gets a mount namespace and a root directory with the fixed paths. All
else in that root links to this machine's files. Processes share the machine's PID namespace.
"""

import json
import os
import platform
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

from vgpu_dra.library.builtin_files import built_folder
from vgpu_dra.library.mounted_front import encode_front
from vgpu_state import container_abi
from vgpu_state.files.vgpu_config import Slot, plan_slot_writes
from vgpu_state.units import MIB
from vgpu_testkit.library.limits_file import OWN_PIDS, encode_limits_file

REPOSITORY = Path(__file__).parents[4]
SHIPPED = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
SANITIZER_RUNTIMES = {"address": "libasan.so", "thread": "libtsan.so"}
# The thread sanitizer does not see the loader's own lock, which also covers the constructors of the simulated NVML.
_BEHIND_LOADER_LOCK = b"race:ld-linux\nrace:^choose_path$\nrace:^learn_version$\n"
# As with OWN_PIDS, a process does not register. But it must find out under which PID NVML lists it.
HOST_PIDS = container_abi.CompatibilityMode.CGROUP_V2.number(sees_own_pids=False)
CONTEXT_MIB = 256

_FIXTURES = REPOSITORY / "simulator/src/vgpu_simulator/node/fixtures"
_ENTER = 'mount --rbind / "$0/host" && exec chroot "$0" "$@"'


@cache
def build_library(build: str = SHIPPED) -> Path:
    """Returns the folder with the library and its fronts, up to date. `build` is a target of library/Makefile."""
    subprocess.run(["make", "--silent", "-C", REPOSITORY / "library", f"PYTHON={sys.executable}", build], check=True)
    return REPOSITORY / "build/library" / build if build in SANITIZER_RUNTIMES else built_folder(build)


def mount_front(folder: Path) -> None:
    """Puts the front in the place of a folder's libcuda.so.1, and the driver beside it, as a share's mounts do."""
    real = (folder / "libcuda.so.1").rename(folder / Path(container_abi.REAL_DRIVER).name)
    (folder / "libcuda.so.1").write_bytes(encode_front(real.read_bytes()))


class Driver:
    """The simulated driver of one node. Containers with the same driver share its GPUs."""

    def __init__(self, folder: Path, native: Path, fixture: str = "rtx2070x1") -> None:
        self.folder = folder
        folder.mkdir(parents=True)
        for name in ("libcuda.so", "libnvidia-ml.so"):
            shutil.copy(native / f"{name}.1", folder)  # the simulator keeps its books in locks on this file
            (folder / name).symlink_to(f"{name}.1")
        self.state = json.loads((_FIXTURES / f"{fixture}.json").read_text())
        self.uuids = [gpu["uuid"] for gpu in self.state["gpus"]]
        self.update()

    def update(self, **changes: object) -> None:
        """Replaces keys of the simulator's state, such as `faults`. NVML sees it at once, and CUDA in a new process."""
        self.state |= changes
        (self.folder / "new.json").write_text(json.dumps(self.state))
        (self.folder / "new.json").rename(self.folder / "libnvidia-ml.mock.json")


class Container:
    """A container with a share of 2,048 MiB of the first GPU. With `library=None` it has no library, for comparisons."""

    def __init__(self, root: Path, driver: Driver, library: Path | None) -> None:
        self.root = root
        self.driver = driver
        self.library = library
        self.env = {
            "PATH": f"{os.defpath}:/usr/sbin:/sbin",
            "LD_LIBRARY_PATH": str(driver.folder),
            "VGPU_MOCK_CONTEXT_MIB": str(CONTEXT_MIB),
            "ASAN_OPTIONS": "detect_leaks=0:verify_asan_link_order=0:log_path=/sanitizer",
            "UBSAN_OPTIONS": "log_path=/sanitizer",
            "TSAN_OPTIONS": "log_path=/sanitizer:die_after_fork=0:suppressions=/suppressions",
        }
        self._processes: list[subprocess.Popen[str]] = []
        self._link_machine()
        self.write("/suppressions", _BEHIND_LOADER_LOCK)
        for directory, names in container_abi.SCRATCH_FILES.items():
            for name in names:
                self.write(f"{directory}/{name}", b"")
        self.path(container_abi.LEDGER_DIR).mkdir()
        self.set_limits({0: self.slot()})
        if library is not None:
            self.write(container_abi.LIBRARY, (library / "libvgpu-control.so").read_bytes())
            shutil.copytree(library / "front", self.path(f"{container_abi.MANAGER_DIR}/front"))
            self.write(container_abi.PRELOAD_LIST, f"{_runtime_of(library.name)}\n{container_abi.LIBRARY}\n".encode())

    def path(self, inside: str) -> Path:
        return self.root / inside.lstrip("/")

    def write(self, inside: str, content: bytes) -> None:
        self.path(inside).parent.mkdir(parents=True, exist_ok=True)
        self.path(inside).write_bytes(content)

    @property
    def limits_file(self) -> Path:
        return self.path(f"{container_abi.CONFIG_DIR}/vgpu.config")

    def slot(self, mib: int = 2048, *, gpu: int = 0, resident_mib: int | None = None, cores: int = 0, ceiling: int = 0) -> Slot:
        return Slot(
            uuid=self.driver.uuids[gpu],
            memory_bytes=mib * MIB,
            real_memory_bytes=(resident_mib or mib) * MIB,
            cores_percent=cores,
            ceiling_percent=ceiling or cores,
        )

    def set_limits(self, slots: Mapping[int, Slot], *, mode: int = OWN_PIDS, **changes: Any) -> None:
        """Writes the limits file. Call it before the first process starts."""
        self.write(f"{container_abi.CONFIG_DIR}/vgpu.config", encode_limits_file(slots, mode=mode, **changes))

    def resize(self, slot: Slot, *, index: int = 0) -> None:
        """Rewrites a slot in place, as dra-plugin does."""
        with self.limits_file.open("r+b", buffering=0) as file:
            for offset, content in plan_slot_writes(file.read(), index, slot):
                os.pwrite(file.fileno(), content, offset)

    def popen(self, *command: str | Path, **env: str) -> subprocess.Popen[str]:
        """Starts a command with pipes, in a process group of its own."""
        namespaces = ["--mount"] if os.geteuid() == 0 else ["--map-root-user", "--mount"]
        enter = ["unshare", *namespaces, "sh", "-c", _ENTER, self.root]
        # A preloaded file could disturb the programs that enter the container, so it is set inside.
        preloaded = " ".join(f"/host{file}" for file in env.pop("LD_PRELOAD", "").split())
        inside = ["env", f"LD_PRELOAD={preloaded}", *command] if preloaded else command
        pipe = subprocess.PIPE
        process = subprocess.Popen(
            [*enter, *inside], env=self.env | env, stdin=pipe, stdout=pipe, stderr=pipe, text=True, process_group=0
        )
        self._processes.append(process)
        return process

    def run(self, *command: str | Path, **env: str) -> subprocess.CompletedProcess[str]:
        process = self.popen(*command, **env)
        output, errors = process.communicate()
        return subprocess.CompletedProcess(command, process.returncode, output, errors)

    def start(self, code: str = "start()", *, wrapper: Sequence[str] = (), **env: str) -> Program:
        """Starts a CUDA program, which by default initializes CUDA and makes the first GPU's primary context current."""
        program = Program(self.popen(*wrapper, sys.executable, "-SPB", Path(__file__).with_name("program.py"), **env))
        program(code)
        return program

    def close(self) -> None:
        """Kills the processes, and fails if a sanitizer has reported anything."""
        for process in self._processes:
            if process.returncode is None:  # it is not reaped, so its number still names our own group
                os.killpg(process.pid, 9)
            with process:
                pass
        reports = "".join(report.read_text() for report in self.root.glob("sanitizer.*"))
        assert not reports, reports

    def _link_machine(self) -> None:
        for directory in ("host", "etc", "tmp"):
            (self.root / directory).mkdir(parents=True)
        needed = (REPOSITORY, self.root, self.driver.folder, Path(sys.executable), Path(sys.base_prefix))
        in_tmp = {Path(*path.parts[:3]) for path in needed if path.is_relative_to("/tmp")}
        for path in {*Path("/").iterdir(), *in_tmp, Path("/etc/ld.so.cache"), Path("/etc/alternatives")}:
            if not os.path.lexists(self.path(str(path))):
                self.path(str(path)).symlink_to(f"/host{path}")


class Program:
    """A process that runs Python code with the names of `vgpu_testkit.node.cuda_client`, and keeps its variables."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.pid = process.pid

    def __call__(self, code: str) -> Any:
        """Returns the value of the code's last expression, as JSON has it."""
        self.send(code)
        return self.receive()

    def send(self, code: str) -> None:
        print(json.dumps(textwrap.dedent(code)), file=self.process.stdin, flush=True)

    def receive(self) -> Any:
        line = self.process.stdout.readline()
        assert line, f"the program exited with {self.process.wait()}: {self.process.stderr.read()}"
        return json.loads(line)

    def kill(self) -> None:
        """Kills the process, but not its children. It stays a zombie, so `Container.close` can still kill those."""
        os.kill(self.pid, 9)
        os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)

    def finish(self) -> str:
        """Lets the program exit, and returns its standard error."""
        _, errors = self.process.communicate()
        assert self.process.returncode == 0, errors
        return errors


@cache
def _runtime_of(build: str) -> str:
    """Returns the sanitizer's library, which must be the first that a process loads, or ""."""
    if build not in SANITIZER_RUNTIMES:
        return ""
    return subprocess.check_output(["gcc", f"-print-file-name={SANITIZER_RUNTIMES[build]}"], text=True).strip()
