"""Services that start in milliseconds, as forks of one zygote per test process, and whose timers the test sets."""

import atexit
import json
import os
import signal
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field, fields, replace
from functools import cache
from pathlib import Path
from typing import Any

from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon, Stack
from vgpu_testkit.logs.watched import watch_process
from vgpu_testkit.zygote import service
from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS
from vgpu_testkit.zygote.timers import DEFAULTS
from vgpu_testkit.zygote.zygote import Start, Zygote, ZygoteProcess

_SERVICES = ("vgpu_dra", "vgpu_nri", "vgpu_registry", "vgpu_device", "vgpu_monitor", "vgpu_gpu_setup")


@dataclass(kw_only=True)
class ForkedDaemon(Daemon):
    """A Daemon whose starts are forks of `zygote`. `timers` are those of the next start; see `vgpu_testkit.zygote.timers`.

    A module that is not a service, such as the supervisor, is executed instead, with the shipped timers.
    """

    zygote: Zygote
    timers: dict[str, float] = field(default_factory=dict)

    def start(self) -> None:
        if self.module not in _SERVICES:
            self.environment = self.environment | SERVICE_OPTIONS
            super().start()
            return
        assert self.process is None or self.process.poll() is not None, f"{self.name} runs already"
        watch_process(self.name, self.log)
        process: Any = _Forked(self.zygote.start(self.start_order(f"{self.module}.app:main")))  # Any: used as a Popen
        self.process = process

    def start_order(self, entry: str) -> Start:
        """What the zygote needs to run `entry`, a "module:function", as this service."""
        order = {"entry": entry, "program": self.program, "timers": self.timers, "timers_file": str(self._timers_file)}
        environment = {**os.environ, **self.environment, service.ORDER_VARIABLE: json.dumps(order)}
        return Start(entry=f"{service.__name__}:main", log=self.log, arguments=tuple(self.arguments), environment=environment)

    async def set_timers(self, timers: Mapping[str, float]) -> None:
        """Changes timers of the running process, which must run as our user. Waits that have begun keep their length."""

        async def is_acknowledged() -> bool:
            self._check_runs()
            return not self._timers_file.exists()

        self._timers_file.write_text(json.dumps(dict(timers)))
        os.kill(self.pid, service.TIMERS_SIGNAL)
        await polling.until(is_acknowledged)

    @property
    def _timers_file(self) -> Path:
        return self.log.with_suffix(".timers")


def forked(daemon: Daemon, *, native: Path, timers: Mapping[str, float] = DEFAULTS) -> ForkedDaemon:
    """The same service, forked at each start."""
    values = {field.name: getattr(daemon, field.name) for field in fields(Daemon)}
    return ForkedDaemon(**values, zygote=_zygote(native), timers=dict(timers))


def forked_stack(stack: Stack, *, native: Path, timers: Mapping[str, float] = DEFAULTS) -> Stack:
    """The same three services, forked at each start."""
    dra, nri, registry = (forked(daemon, native=native, timers=timers) for daemon in (stack.dra, stack.nri, stack.registry))
    return replace(stack, dra=dra, nri=nri, registry=registry)


@cache
def _zygote(native: Path) -> Zygote:
    modules = (*(f"{name}.app" for name in _SERVICES), "vgpu_testkit.zygote.preload", service.__name__)
    lifetime = ExitStack()
    atexit.register(lifetime.close)
    environment = {"LD_PRELOAD": str(native / "libcrash_point.so")}
    return lifetime.enter_context(Zygote(modules, environment=environment | SERVICE_OPTIONS))


class _Forked:
    """A forked child with the part of Popen that a Daemon and its tests use."""

    def __init__(self, process: ZygoteProcess) -> None:
        self._process = process
        self.pid = process.pid
        self.returncode: int | None = None

    def poll(self) -> int | None:
        return None if self._process.is_running else self.wait()

    def wait(self, timeout: float = polling.PATIENCE_S) -> int:
        if self.returncode is None:
            self.returncode = self._process.wait(timeout)
        return self.returncode

    def send_signal(self, number: signal.Signals) -> None:
        self._process.send_signal(number)
