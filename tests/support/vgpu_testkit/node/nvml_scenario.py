"""Programs that call NVML through the unmodified nvidia-ml-py. Each is a process of its own, because pynvml keeps one library.

A scenario is Python text that gets `n` (pynvml with the node's library), `tell(value)` for one line of JSON to the test, `wait()`
for the test's word to go on, and `code(function, *arguments)` for the error code of a call.
"""

import json
import os
import shutil
import tempfile
import textwrap
from pathlib import Path
from typing import Any

from vgpu_simulator.node.folders import Node
from vgpu_testkit import forked

_PRELOAD = ("vgpu_testkit.nvidia.nvml_probe",)  # it imports every NVML reader
PRELUDE = """
import ctypes, json, sys, threading
import pynvml as n
n.nvmlLib = ctypes.CDLL(sys.argv[1])
def tell(value):
    print(json.dumps(value, default=sorted), flush=True)
def wait():
    sys.stdin.readline()
def code(function, *arguments):
    try:
        function(*arguments)
    except n.NVMLError as error:
        return error.value
    return 0
"""


class Program:
    """A running scenario; `hear` is the next value it tells."""

    def __init__(self, node: Node, scenario: str) -> None:
        self._stdio = Path(tempfile.mkdtemp(prefix="scenario-"))
        os.mkfifo(self._stdio / "stdin")
        os.mkfifo(self._stdio / "stdout")
        code = PRELUDE + textwrap.dedent(scenario)
        self._process = forked.start(code, str(node.nvml_library), stdio=self._stdio, preload=_PRELOAD, environment=os.environ)
        self._input = (self._stdio / "stdin").open("wb", buffering=0)
        self._output = (self._stdio / "stdout").open()

    def go_on(self) -> None:
        """Lets its `wait()` return."""
        self._input.write(b"\n")

    def hear(self) -> Any:
        line = self._output.readline()
        assert line, self.complaint()
        return json.loads(line)

    def complaint(self) -> str:
        """All it wrote to stderr, when it has ended."""
        self._input.close()
        self._output.read()
        errors = (self._stdio / "stderr").read_text()
        self.end()
        return errors

    def end(self) -> None:
        self._process.kill()
        self._input.close()
        self._output.close()
        shutil.rmtree(self._stdio, ignore_errors=True)


def hear_once(node: Node, scenario: str) -> Any:
    """The first value that a scenario tells, which is ended then."""
    program = Program(node, scenario)
    try:
        return program.hear()
    finally:
        program.end()
