"""Runs `vgpu-demo --hardware` as a user does, over the mock driver."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vgpu_simulator.node.folders import Node
from vgpu_testkit.node.faulty_library import with_faults

# Only the probe has virtual time, in which the mock's wait for NVML events would never end. When the NVML function WATCHED_CALL
# starts, the command prints "called", and the deadline EXPIRING becomes 0.
_MAIN = """import os, signal, sys, vgpu_demo.app
for number in (signal.SIGINT, signal.SIGHUP):  # the tests may run under nohup, or in the background of a shell
    signal.signal(number, signal.SIG_DFL)
from vgpu_hardware_check import command, nvml_trace, worker_process
from dataclasses import replace
from vgpu_hardware_check import limit_checks
limit_checks._PLAN = replace(limit_checks._PLAN, window_ms=2000)  # virtual time has no noise
os.environ["LD_PRELOAD"] = os.environ.get("PROBE_PRELOAD", "")
def note(progress, message, original=command._Progress.note):
    original(progress, message)
    if message == nvml_trace.CallStarted(function=os.environ.get("WATCHED_CALL")):
        print("called", flush=True)
        if "EXPIRING" in os.environ:
            setattr(worker_process, os.environ["EXPIRING"], 0)
command._Progress.note = note
sys.exit(vgpu_demo.app.main())
"""


@dataclass(frozen=True)
class Outcome:
    code: int
    output: str
    file: Path

    @property
    def report(self) -> Any:
        return json.loads(self.file.read_text())

    @property
    def names(self) -> list[str]:
        return [check["name"] for check in self.report["checks"]]

    @property
    def not_passed(self) -> dict[str, str]:
        return {check["name"]: check["result"] for check in self.report["checks"] if check["result"] != "pass"}

    @property
    def last_line(self) -> str:
        return self.output.splitlines()[-1]

    def message(self, name: str) -> str:
        return next(check["message"] for check in self.report["checks"] if check["name"] == name)


class RunningCheck:
    def __init__(self, process: subprocess.Popen[str], file: Path) -> None:
        self.process, self._file, self._output = process, file, ""

    def read_until(self, text: str) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            self._output += line
            if text in line:
                return
        raise AssertionError(f"the check ended without {text!r}: {self._output}")

    def finish(self) -> Outcome:
        assert self.process.stdout
        rest = "" if self.process.stdout.closed else self.process.stdout.read()
        return Outcome(self.process.wait(), self._output + rest, self._file)


@contextmanager
def start(
    node: Node, *arguments: object, gpu: str | None = "1", has_limits: bool = False, **environment: str
) -> Iterator[RunningCheck]:
    """Starts the check without a PATH, so without a compiler. It inherits PYTHONPATH, to import the same checkout."""
    env = {"LD_LIBRARY_PATH": str(node.nvml_library.parent), "PATH": "", "TMPDIR": str(node.run_dir), **environment}
    env["PYTHONPATH"] = os.pathsep.join([*filter(None, [environment.get("PYTHONPATH")]), *_inherited_python_path()])
    env |= {} if gpu is None else {"CUDA_VISIBLE_DEVICES": gpu}
    command = [sys.executable, "-c", _MAIN, "--hardware", *map(str, arguments)]
    command += [] if has_limits or "--library" in arguments else ["--skip-limits"]
    with subprocess.Popen(
        command, env=env, cwd=node.root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            yield RunningCheck(process, node.root / "vgpu-hardware.json")
        finally:
            process.kill()


def _inherited_python_path() -> list[str]:
    """Returns absolute paths, because the check runs in another directory."""
    return [os.path.abspath(entry) for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry]


def run(node: Node, *arguments: object, gpu: str | None = "1", has_limits: bool = False, **environment: str) -> Outcome:
    with start(node, *arguments, gpu=gpu, has_limits=has_limits, **environment) as running:
        return running.finish()


def run_with_library(node: Node, native: Path, *arguments: object, gpu: str | None = "1", **environment: str) -> Outcome:
    """Also checks the limits, in virtual time."""
    clock = {"PROBE_PRELOAD": str(native / "libvirtual_time.so"), "VIRTUAL_FORK_S": "100"}
    return run(node, *arguments, gpu=gpu, has_limits=True, **clock, **environment)


def write_external(node: Node, *faults: str) -> tuple[str, Path]:
    """Returns the arguments for an external library with these faults."""
    (library := node.root / "library.so").write_bytes(with_faults(*faults))
    return "--library", library


def gpus_of(node: Node) -> list[dict[str, Any]]:
    return list(json.loads(node.nvml_state.read_text())["gpus"])


def processes_of(node: Node) -> list[int]:
    """The check's running processes, which all have its TMPDIR."""
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            if f"TMPDIR={node.run_dir}\0".encode() in (folder / "environ").read_bytes():
                found.append(int(folder.name))
        except OSError:
            continue
    return found
