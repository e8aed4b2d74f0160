"""The three services as processes on one fake node, which tests start, kill and restart one by one."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any

import aiohttp

from vgpu_simulator.node.folders import Node
from vgpu_simulator.polling import PATIENCE_S

# registry runs as in the DaemonSet: as a user of its own, in our group, without capabilities.
_REGISTRY_UID = 61871
_IMPORT_REGISTRY = "from vgpu_registry.app import main"
_AS_REGISTRYS_USER = f"import os; {_IMPORT_REGISTRY}; os.setgroups([]); os.setuid({_REGISTRY_UID}); main()"
_POLL_S = 0.02


class DaemonFailed(Exception):
    """Raised when a service ended, or did not get ready; carries the end of its log."""


def kept_by(keeper: int) -> int:
    """The PID of the service that the keeper with this PID has started."""
    return int(Path(f"/proc/{keeper}/task/{keeper}/children").read_text().split()[0])


@dataclass(kw_only=True)
class Daemon:
    """One service. `arguments` and `environment` are those of the next start. `program` runs instead of the module's."""

    name: str
    module: str
    program: str = ""
    debug_socket: Path
    log: Path
    arguments: list[str]
    environment: dict[str, str] = field(default_factory=dict)
    process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Starts the process; its output is appended to the log."""
        assert self.process is None or self.process.poll() is not None, f"{self.name} runs already"
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [sys.executable, *(("-c", self.program) if self.program else ("-m", self.module)), *self.arguments],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env={**os.environ, **self.environment},
            )

    def succeed(self, **environment: str) -> Daemon:
        """Starts a second process of this service, with these variables added. From now on this object stands for the second.

        Returns the first, which goes on.
        """
        predecessor = replace(self)
        self.process, self.environment = None, self.environment | environment
        self.start()
        return predecessor

    async def ready(self, *, path: str = "/readyz", timeout_s: float = PATIENCE_S) -> None:
        """Returns when the process answers 200 at `path` of its debug socket.

        Raises:
            DaemonFailed: it ended, or did not within `timeout_s`.
        """
        await self._answers(path, self.debug_socket, timeout_s)

    async def stands_by(self) -> None:
        """Returns when the process is ready while another of its kind is in charge.

        Raises:
            DaemonFailed: it ended, or is not ready within `PATIENCE_S`.
        """
        await self._answers("/readyz", waiting_socket(self.debug_socket, self.pid), PATIENCE_S)

    async def _answers(self, path: str, socket: Path, timeout_s: float) -> None:
        deadline = time.monotonic() + timeout_s
        last = ""
        while time.monotonic() < deadline:
            self._check_runs()
            try:
                status, last = await asyncio.wait_for(read_page(socket, path), timeout_s)
            except (OSError, aiohttp.ClientError, TimeoutError) as exc:
                last = repr(exc)
            else:
                if status == 200:
                    return
            await asyncio.sleep(_POLL_S)
        raise DaemonFailed(f"{self.name} is not ready after {timeout_s:g} s ({last.strip()}):\n{self.log_tail()}")

    def _check_runs(self) -> None:
        if self.process is None or self.process.poll() is not None:
            raise DaemonFailed(f"{self.name} ended with {self.process and self.process.returncode}:\n{self.log_tail()}")

    async def answer(self, path: str) -> tuple[int, str]:
        """The status and the text of the debug socket's answer at `path`."""
        return await read_page(self.debug_socket, path)

    async def debug(self, name: str) -> Any:
        """The JSON at /debug/<name>."""
        _, body = await self.answer(f"/debug/{name}")
        return json.loads(body)

    async def metrics(self) -> dict[str, float]:
        """Samples by name with labels, as the exposition text has them."""
        _, body = await self.answer("/metrics")
        rows = (line.rpartition(" ") for line in body.splitlines() if line and not line.startswith("#"))
        return {name: float(value) for name, _, value in rows}

    @property
    def kept_pid(self) -> int:
        """The PID of the service that this process keeps running."""
        return kept_by(self.pid)

    def kill(self) -> None:
        """Ends the process by SIGKILL."""
        self.end(signal.SIGKILL)

    def stop(self) -> int:
        """Ends the process by SIGTERM. Returns its exit code."""
        return self.end(signal.SIGTERM)

    @property
    def has_ended(self) -> bool:
        """Whether the process was started and runs no more."""
        return self.process is not None and self.process.poll() is not None

    @property
    def pid(self) -> int:
        assert self.process is not None
        return self.process.pid

    def entries(self) -> list[dict[str, Any]]:
        """The JSON lines of the log."""
        lines = self.log.read_text(errors="replace").splitlines() if self.log.exists() else []
        return [json.loads(line) for line in lines if line.startswith("{")]

    def log_tail(self, lines: int = 40) -> str:
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:]) if self.log.is_file() else ""

    def end(self, number: signal.Signals) -> int:
        """Sends the signal, and waits for the end. Returns the exit code."""
        if self.process is None:
            return 0
        if self.process.poll() is None:
            self.process.send_signal(number)
        return self.process.wait(PATIENCE_S)


def waiting_socket(debug_socket: Path, pid: int) -> Path:
    """The debug socket of a process that is not in charge yet."""
    return debug_socket.with_name(f"{debug_socket.stem}-{pid}.sock")


async def read_page(socket: Path, path: str) -> tuple[int, str]:
    """The status and the text of what a debug socket answers at `path`."""
    connector = aiohttp.UnixConnector(path=str(socket))
    async with aiohttp.ClientSession(connector=connector) as session, session.get(f"http://daemon{path}") as response:
        return response.status, await response.text()


@dataclass(frozen=True, kw_only=True)
class Stack:
    """The services of a node: all three, or without nri-plugin where `has_nri` is false."""

    node: Node
    dra: Daemon
    nri: Daemon
    registry: Daemon
    has_nri: bool = True

    @property
    def daemons(self) -> tuple[Daemon, ...]:
        return (self.dra, self.nri, self.registry) if self.has_nri else (self.dra, self.registry)

    async def is_synchronized(self) -> bool:
        """Whether nri-plugin has told dra-plugin, in the session that it has now, which containers live; true without it."""
        if not self.has_nri:
            return True
        session = await self.nri.debug("session")
        known = (await self.dra.debug("state"))["nri_session"]
        return bool(session["phase"] == "synchronized" and session["session"] == known)

    async def has_heir(self) -> bool:
        """Whether another nri-plugin waits, and has the connection to the runtime."""
        for waiting in self.nri.debug_socket.parent.glob("nri-*.sock"):
            with suppress(aiohttp.ClientError):  # its process has ended
                _, session = await read_page(waiting, "/debug/session")
                if '"has_connection_to_inherit": true' in session:
                    return True
        return False

    async def roll(self, *, pod_uid: str, end: signal.Signals = signal.SIGTERM) -> None:
        """Replaces the services as a rolling update with maxSurge does: those of the new pod stand by, then the old ones end.

        Raises:
            DaemonFailed: a successor does not stand by, or is not ready once its predecessor is gone.
        """
        predecessors = [daemon.succeed(VGPU_POD_UID=pod_uid) for daemon in self.daemons]
        for daemon in self.daemons:
            await daemon.stands_by()
        async with asyncio.TaskGroup() as ending:
            for predecessor in predecessors:
                ending.create_task(asyncio.to_thread(predecessor.end, end))
        for daemon in self.daemons:
            await daemon.ready()

    def stop(self) -> None:
        for daemon in reversed(self.daemons):
            daemon.stop()


@dataclass(frozen=True, kw_only=True)
class StackPaths:
    """What differs between a node with real containerd and one with the stand-in runtime."""

    claims: Path
    nri_socket: Path
    proc_root: Path = Path("/proc")
    cgroup_root: Path = Path("/sys/fs/cgroup")


def make_stack(node: Node, paths: StackPaths, *, options: Mapping[str, str] | None = None) -> Stack:
    """The services of a node, not started. `options` are further VGPU_* variables of all three."""
    logs = node.root / "logs"
    logs.mkdir(exist_ok=True)
    environment = {
        "VGPU_MANAGER_DIR": str(node.manager_dir),
        "VGPU_HOST_MANAGER_DIR": str(node.manager_dir),
        "VGPU_RUN_DIR": str(node.run_dir),
        "VGPU_KUBELET_DIR": str(node.kubelet_dir),
        "VGPU_CDI_DIR": str(node.cdi_dir),
        "VGPU_DRIVER_ROOT": str(node.driver_root),
        "VGPU_DEV_ROOT": str(node.dev_root),
        "VGPU_PROC_ROOT": str(paths.proc_root),
        "VGPU_CGROUP_ROOT": str(paths.cgroup_root),
        "VGPU_CLAIMS_FROM": str(paths.claims),
        "VGPU_NRI_SOCKET": str(paths.nri_socket),
        **(options or {}),
    }

    def daemon(name: str, module: str, debug_socket: str) -> Daemon:
        return Daemon(
            name=name,
            module=module,
            debug_socket=node.run_dir / debug_socket,
            log=logs / f"{name}.log",
            arguments=[],
            environment=dict(environment),
        )

    registry = daemon("registry", "vgpu_registry", "registry/registry.sock")
    needed = (node.root, paths.proc_root, paths.cgroup_root)
    is_in_home = any(path.resolve().is_relative_to(Path.home()) for path in needed)  # which must not be opened to other users
    if os.geteuid() == 0 and not is_in_home and _can_run_as_registrys_user():
        registry.program = _AS_REGISTRYS_USER
        for path in needed:
            _let_others_pass(path)
    return Stack(
        node=node,
        dra=daemon("dra-plugin", "vgpu_dra", "debug/dra.sock"),
        nri=daemon("nri-plugin", "vgpu_nri", "debug/nri.sock"),
        registry=registry,
    )


def make_monitor(node: Node, dra: Daemon, options: Mapping[str, str]) -> Daemon:
    """The monitor beside this dra-plugin, not started. `options` are VGPU_* variables in which it differs."""
    logs = node.root / "container-logs"
    logs.mkdir()
    return replace(
        dra,
        name="monitor",
        module="vgpu_monitor",
        debug_socket=node.run_dir / "monitor/monitor.sock",
        log=dra.log.with_name("monitor.log"),
        environment={**dra.environment, "VGPU_CONTAINER_LOGS": str(logs), **options},
    )


@cache
def _can_run_as_registrys_user() -> bool:
    """Returns whether we may become that user, and it can read Python and our code, which it cannot below /root.

    Otherwise registry keeps our user. Importing it before the change of user is not enough, because any module can import later.
    """
    try:
        subprocess.run(
            [sys.executable, "-c", _IMPORT_REGISTRY], user=_REGISTRY_UID, extra_groups=(), capture_output=True, check=True
        )
    except OSError, subprocess.CalledProcessError:
        return False
    return True


def _let_others_pass(path: Path) -> None:
    """Lets other users reach what is below `path`. A temporary directory is closed to them."""
    for directory in (path, *path.parents):
        mode = directory.stat().st_mode
        if not mode & 0o001:
            directory.chmod(mode | 0o011)
