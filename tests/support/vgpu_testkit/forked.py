"""Runs Python programs as real processes without the cost of their imports: each is forked from a zygote.

A forked program skips interpreter startup and shutdown, so each product also keeps tests that start it with `subprocess`.
"""

import asyncio
import atexit
import functools
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS
from vgpu_testkit.zygote.zygote import Start, Zygote, ZygoteProcess


class ForkedService:
    """Runs `main()` of a module, and discards its output. The interface is that of an asyncio subprocess."""

    def __init__(self, module: str, *arguments: str) -> None:
        order = Start(entry=f"{module}:main", log=Path(os.devnull), arguments=arguments, environment=os.environ)
        self._process = _zygote((module,), **SERVICE_OPTIONS).start(order)
        self.pid = self._process.pid

    @property
    def returncode(self) -> int | None:
        return None if self._process.is_running else self._process.wait(0)

    def send_signal(self, number: signal.Signals) -> None:
        self._process.send_signal(number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    async def wait(self) -> int:
        return await asyncio.to_thread(self._process.wait, PATIENCE_S)


def run(code: str, *arguments: str, preload: tuple[str, ...], environment: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    """The result of `python -c code arguments`. The zygote imports the modules `preload`."""
    with tempfile.TemporaryDirectory() as name:
        stdio = Path(name)
        (stdio / "stdin").touch()
        process = start(code, *arguments, stdio=stdio, preload=preload, environment=environment)
        try:
            exit_code = process.wait(PATIENCE_S)
        finally:
            process.kill()
        return subprocess.CompletedProcess(arguments, exit_code, (stdio / "stdout").read_text(), (stdio / "stderr").read_text())


def start(code: str, *arguments: str, stdio: Path, preload: tuple[str, ...], environment: Mapping[str, str]) -> ZygoteProcess:
    """Starts `python -c code arguments` on the files `stdin`, `stdout` and `stderr` in `stdio`. The first two may be FIFOs."""
    words = (str(stdio), code, *arguments)
    return _zygote(preload).start(
        Start(entry=f"{__name__}:_execute", log=stdio / "stderr", arguments=words, environment=environment)
    )


@functools.cache
def _zygote(modules: tuple[str, ...], **environment: str) -> Zygote:
    zygote = Zygote((__name__, *modules), environment=environment).__enter__()
    atexit.register(zygote.__exit__, None, None, None)
    return zygote


def _execute() -> None:
    """Runs in the child."""
    _, stdio, code, *arguments = sys.argv
    with Path(stdio, "stdin").open() as stdin, Path(stdio, "stdout").open("w") as stdout:
        os.dup2(stdin.fileno(), 0)
        os.dup2(stdout.fileno(), 1)
    sys.argv = ["-c", *arguments]
    exec(code, {"__name__": "__main__"})
