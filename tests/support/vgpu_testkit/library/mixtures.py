"""Draws programs that mix kernel lengths, shapes, streams and threads, and runs them alone on a simulated GPU in virtual time."""

import math
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path
from random import Random

from vgpu_testkit.library.container import Container
from vgpu_testkit.library.workloads import use_virtual_time

KINDS = ("server", "trainer", "batch")
_LAUNCH_S, _COPY_S = 3e-6, 2e-3


@dataclass(frozen=True, slots=True, kw_only=True)
class Launch:
    """A kernel that is narrow enough to overlap with all others, or with `seconds=0` a copy."""

    thread: int
    stream: int
    function: int
    blocks: int
    seconds: float
    host_s: float  # the host's work after it

    @property
    def lines(self) -> str:
        kernel = f"launch {self.thread} {self.stream} {self.function} {self.blocks} {round(self.seconds * 1e9)}\n"
        first = kernel if self.seconds else f"copy {self.thread} {self.stream}\n"
        return first + (f"host {round(self.host_s * 1e9)}\n" if self.host_s else "")


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """Launches, a synchronization, and a rest."""

    launches: Sequence[Launch]
    rest_s: float = 0

    @property
    def work_s(self) -> float:
        """The time in which at least one of its kernels runs, without a limit."""
        host_s, ends_s, intervals = 0.0, defaultdict(float), []
        for launch in self.launches:
            host_s += _LAUNCH_S if launch.seconds else 0
            start_s = max(host_s, ends_s[launch.stream])
            ends_s[launch.stream] = start_s + (launch.seconds or _COPY_S)
            intervals.append((start_s, start_s + launch.seconds))
            host_s += launch.host_s
        work_s = covered_s = 0.0
        for start_s, end_s in sorted(intervals):
            work_s += max(end_s - max(start_s, covered_s), 0)
            covered_s = max(covered_s, end_s)
        return work_s


def draw_light(random: Random, kind: str, *, step_s: float, second_s: float) -> list[Step]:
    """Returns steps of at most `step_s` of work, with at most `second_s` in any second. They come in bursts."""
    shapes, steps = _draw_steps(random, kind, shortest_s=3e-6, longest_s=step_s, has_copies=True), []
    while len(steps) < 60:
        burst = random.choices(shapes, k=random.choice([1, 1, 4, 30]))
        while sum(step.work_s for step in burst) > second_s:
            burst.pop()
        steps += [*burst[:-1], replace(burst[-1], rest_s=1)]
    return steps


def draw_busy(random: Random, kind: str, *, shortest_s: float) -> list[Step]:
    """Returns steps without a rest. No kernel is longer than the 1.1 s up to which pacing.md promises 30 %."""
    longest_s = {"server": 0.05, "trainer": 0.4, "batch": 3}[kind]
    return _draw_steps(random, kind, shortest_s=shortest_s, longest_s=longest_s, has_copies=False)


def run_steps(program: Path, container: Container, native: Path, steps: Sequence[Step], rounds: int = 1) -> list[float]:
    """Returns the time of each step, without its rest. Call it once for a driver."""
    folder = Path(tempfile.mkdtemp(dir=container.driver.folder))
    (folder / "clock").touch()
    use_virtual_time(container, native)
    script = "".join(
        "".join(launch.lines for launch in step.launches) + f"sync\nhost {round(step.rest_s * 1e9)}\n" for step in steps
    )
    times = {"VGPU_MOCK_LAUNCH_NS": str(round(_LAUNCH_S * 1e9)), "VGPU_MOCK_COPY_NS": str(round(_COPY_S * 1e9))}
    output, errors = container.popen(shutil.copy(program, folder), folder / "clock", str(rounds), **times).communicate(script)
    assert not errors, errors
    rests_s = [0, *(step.rest_s for step in steps * rounds)]
    return [end_s - start_s - rest_s for (start_s, end_s), rest_s in zip(pairwise([0, *map(float, output.split())]), rests_s)]  # noqa: B905


def _draw_steps(random: Random, kind: str, *, shortest_s: float, longest_s: float, has_copies: bool) -> list[Step]:
    """A trainer repeats one step. A server's and a batch job's steps differ, although they use the same few shapes."""
    threads, streams, functions = (random.choice([1, 1, 2, 8]) for _ in range(3))
    grids = random.choice([[132], [1, 16, 132], range(1, 200)])
    shortest_s = max(shortest_s, 1e-4) if kind == "batch" else shortest_s
    lengths_s = [_between(random, shortest_s, min(longest_s / 2, 1.1)) for _ in range(random.choice([1, 2, 2, 6]))]
    host_s = random.choice([0, 0, 1e-5]) if kind != "batch" else 0

    def draw_phase(most_s: float) -> list[Launch]:
        seconds, thread, first = random.choice(lengths_s), random.randrange(threads), random.randrange(streams)
        count = int(min(random.choice([1, 3, 100, 400]), most_s / max(seconds, host_s + _LAUNCH_S)))
        function, width = random.randrange(functions), random.choice([1, streams])
        launches = [
            Launch(
                thread=thread,
                stream=(first + i % width) % streams,
                function=function,
                blocks=random.choice(grids),
                seconds=seconds,
                host_s=host_s,
            )
            for i in range(count)
        ]
        return [replace(launches[0], seconds=0), *launches] if has_copies and launches and random.random() < 0.2 else launches

    def draw_step() -> Step:
        launches: list[Launch] = []
        for _ in range(random.randint(1, 5)):
            launches += draw_phase(longest_s - sum(launch.seconds for launch in launches))
        return Step(launches=launches)

    return [draw_step() for _ in range(1 if kind == "trainer" else 6)]


def _between(random: Random, lowest: float, highest: float) -> float:
    return math.exp(random.uniform(math.log(lowest), math.log(highest)))
