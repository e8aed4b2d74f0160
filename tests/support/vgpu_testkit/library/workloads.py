"""Runs CUDA programs side by side on simulated GPUs, in virtual time. The results are the same on a machine of any speed."""

import os
import select
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from itertools import pairwise
from pathlib import Path

from vgpu_state import container_abi
from vgpu_testkit.library.container import REPOSITORY, Container


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """A process that repeats a step: it launches `queued` times, synchronizes, and sleeps for `idle_us`.

    Each time it launches `kernels` in each stream and then its collective, or one graph of those. Its kernels are narrow, so the
    streams overlap fully.
    """

    kernel_us: float = 1000
    other_us: float = 0  # the length of every second kernel, with the same function and grid
    kernels: int = 10
    has_new_grids: bool = False
    streams: int = 1
    in_graph: bool = False
    updates_graph: bool = False  # before each launch, without a change
    records_event: bool = False  # at the start of each step
    has_copy: bool = False  # before the kernels; it takes $VGPU_MOCK_COPY_NS
    delay_one_in: int = 0  # of the launches, at random, the host delays by 400 µs, as Python does
    queued: int = 1
    idle_us: float = 0
    gpu: int = 0
    collective: str = "customAllReduce"  # or ncclDevKernel_AllReduce
    ranks: int = 0
    records_earlier_pids: bool = False  # registry lists the processes before it as those of its container
    start_s: float = 0
    end_s: float = 30
    steps: int = 0  # instead of `end_s`, because all ranks must launch the same number of collectives

    @property
    def step_s(self) -> float:
        """The GPU's time for one step, without a limit or a neighbor."""
        return self.queued * self.kernels * (self.kernel_us + (self.other_us or self.kernel_us)) / 2e6


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    workload: Workload
    ends_s: Sequence[float]  # of each step

    def percent(self, from_s: float = 5, to_s: float = float("inf")) -> float:
        """Returns the part of the GPU's time that the steps in this period needed."""
        ends_s = [end_s for end_s in (self.workload.start_s, *self.ends_s) if from_s <= end_s <= to_s]
        return 100 * (len(ends_s) - 1) * self.workload.step_s / (ends_s[-1] - ends_s[0])

    @property
    def slowdown(self) -> float:
        """The mean time of a step without its sleep, over its time on a GPU of its own."""
        steps, idle_s = len(self.ends_s), self.workload.idle_us / 1e6
        return (self.ends_s[-1] - self.workload.start_s - (steps - 1) * idle_s) / steps / self.workload.step_s

    @property
    def longest_step_s(self) -> float:
        return max(end_s - start_s for start_s, end_s in pairwise((self.workload.start_s, *self.ends_s)))


def busy(*, start_s: float = 0, end_s: float = 30) -> Workload:
    """A neighbor that always has work."""
    return Workload(kernel_us=100_000, kernels=5, start_s=start_s, end_s=end_s)


def build_workload(folder: Path, name: str = "workload") -> Path:
    program = folder / name
    native = REPOSITORY / "simulator/src/vgpu_simulator/native"
    subprocess.run(
        ["gcc", "-std=gnu23", "-O1", f"-I{native}", "-o", program, Path(__file__).with_name(f"{name}.c"), "-ldl"], check=True
    )
    return program


def preload(container: Container, library: Path) -> None:
    """Unlike LD_PRELOAD, this keeps a sanitizer's library the first."""
    with container.path(container_abi.PRELOAD_LIST).open("a+") as preloads:
        preloads.seek(0)
        if str(library) not in preloads.read():
            print(library, file=preloads)


def preload_source(container: Container, text: str) -> None:
    """Compiles C source, and preloads it into the container's later processes."""
    file = container.driver.folder / "observer.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-xc", "-", "-o", file], input=text, text=True, check=True)
    preload(container, file)


def use_virtual_time(container: Container, native: Path) -> None:
    """Gives the container's later processes virtual clocks, and the timeline of its driver."""
    preload(container, native / "libvirtual_time.so")
    timeline = container.driver.folder / "timeline"
    timeline.touch()
    container.env |= {"VGPU_MOCK_TIMELINE": str(timeline), "VIRTUAL_EPOCH_S": "1800000000"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    program: Path
    native: Path

    def run(self, *jobs: tuple[Container, Workload], **env: str) -> list[Progress]:
        """Runs each workload in a process of its container. Call it once for a driver."""
        folder = Path(tempfile.mkdtemp(dir=jobs[0][0].driver.folder))
        (folder / "clock").touch()
        (folder / "workload").write_bytes(self.program.read_bytes())
        (folder / "workload").chmod(0o755)
        processes: list[subprocess.Popen[str]] = []
        for turn, (container, workload) in enumerate(jobs):
            use_virtual_time(container, self.native)
            if workload.records_earlier_pids:
                pids = "".join(f"{process.pid}\n" for process in processes)
                container.write(f"{container_abi.CONFIG_DIR}/pids.config", pids.encode())
            options = {name: int(value) if isinstance(value, bool) else value for name, value in asdict(workload).items()}
            options |= {"clock": folder / "clock", "turn": turn, "processes": len(jobs), "output": folder / str(turn)}
            processes.append(container.popen(folder / "workload", *(f"{name}={value}" for name, value in options.items()), **env))
        _wait_for_all(processes)
        return [
            Progress(workload=workload, ends_s=[float(line) for line in (folder / str(turn)).read_text().split()])
            for turn, (_, workload) in enumerate(jobs)
        ]


def _wait_for_all(processes: Sequence[subprocess.Popen[str]]) -> None:
    """Fails as soon as one process does, because the others would wait for their turn forever."""
    running = {process.stderr.fileno(): process for process in processes}
    while running:
        for descriptor in select.select(running, [], [])[0]:
            errors = os.read(descriptor, 4096)
            assert errors == b"finished\n", errors
            del running[descriptor]
