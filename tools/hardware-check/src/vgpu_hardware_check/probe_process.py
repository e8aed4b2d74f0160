"""Runs the self-test's probe on one GPU, in a process group that is killed when the check finishes."""

import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from vgpu_hardware_check.machine import Machine
from vgpu_hardware_check.worker_process import list_processes
from vgpu_state.files.selftest_log import ProbeStep, decode_results
from vgpu_state.files.selftest_trials import PLAN_VARIABLE, TrialPlan, encode_plan

_SILENCE_S = 180  # longer than the timeout of any trial
_TICK_S = 0.5


class Probe:
    """A running probe. `log` has its output so far."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdout
        self._group, self._output = process.pid, process.stdout
        self._input = process.stdin
        self.has_exited = False
        self.log = ""

    def follow(self) -> Iterator[bool]:
        """Reads until the last step, or until the probe has exited or hangs. The verdicts report the missing results.

        Yields whether there is new output, at least twice a second.
        """
        deadline_s = time.monotonic() + _SILENCE_S
        while ProbeStep.END not in decode_results(self.log) and not self.has_exited and time.monotonic() < deadline_s:
            if has_output := self.read(_TICK_S):
                deadline_s = time.monotonic() + _SILENCE_S
            yield has_output

    def read(self, timeout_s: float) -> bool:
        """Waits for more output, and returns whether there was any."""
        is_ready = select.select([self._output], [], [], timeout_s)[0]
        more = os.read(self._output.fileno(), 1 << 16) if is_ready else b""
        self.has_exited = bool(is_ready) and not more
        self.log += more.decode(errors="replace")
        return bool(more)

    def write_line(self, line: str) -> None:
        """Sends a line to the probe's input. If the probe has exited, the next `read` shows that."""
        assert self._input
        with suppress(BrokenPipeError):
            os.write(self._input.fileno(), f"{line}\n".encode())

    def kill(self) -> None:
        """Kills the probe and its workers. It may be called again until the probe's block ends."""
        os.killpg(self._group, signal.SIGKILL)

    def pids(self) -> set[int]:
        pids = set()
        for pid in list_processes():
            with suppress(OSError):
                if os.getpgid(pid) == self._group:
                    pids.add(pid)
        return pids

    def mapped_files(self) -> set[Path]:
        lines: list[str] = []
        for pid in self.pids():
            with suppress(OSError):
                lines += Path(f"/proc/{pid}/maps").read_text(errors="replace").splitlines()
        return {Path(line[line.index(" /") + 1 :]) for line in lines if " /" in line}


@contextmanager
def start_probe(
    machine: Machine,
    arguments: Sequence[object],
    plan: TrialPlan,
    *,
    cwd: Path | None = None,
    variables: Mapping[str, str] | None = None,
) -> Iterator[Probe]:
    """Runs the probe until the block ends. `arguments` are the name of a Python module, followed by its arguments."""
    gpu = machine.gpu
    env = {name: value for name, value in os.environ.items() if not name.startswith("CUDA_MPS_")} | dict(variables or {})
    env |= {
        "CUDA_VISIBLE_DEVICES": gpu.mig_devices[0].uuid if gpu.mig_devices else gpu.uuid,
        "CUDA_CACHE_DISABLE": "1",  # the driver would keep the compiled kernel in ~/.nv
        "LD_LIBRARY_PATH": ":".join(filter(None, (str(machine.library_dir), os.environ.get("LD_LIBRARY_PATH")))),
        PLAN_VARIABLE: encode_plan(plan),
    }
    command = [sys.executable, "-Pm", *map(str, arguments)]
    with subprocess.Popen(
        command, cwd=cwd, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, process_group=0
    ) as process:
        probe = Probe(process)
        try:
            yield probe
        finally:
            probe.kill()
