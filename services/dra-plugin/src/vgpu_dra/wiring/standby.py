"""Waits until the active dra-plugin has exited, and meanwhile checks whether this one could replace it.

A rolling update deletes the old pod when the new one is Ready, or when the old one is not. So a standby reports two kinds of
fault, and writes nothing to find them:

* One that would make it unready after the takeover. If the node has that fault, the old pod is unready too, and is replaced.
* One that an active instance tolerates, but only if the active instance does not have it. Otherwise a node without the
  enforcement library, for example, would stall every update.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

import structlog

from vgpu_daemon import backoff, locks, run, sockets
from vgpu_daemon.faults import Fault
from vgpu_daemon.http.active_instance import read_debug_page
from vgpu_daemon.waiting import is_set_within
from vgpu_dra.config import Config
from vgpu_dra.open_sockets import InheritableSockets
from vgpu_dra.wiring.control_plane import ControlPlane

_log = structlog.get_logger()

_LONGEST_POLL_S = 10.0
_EXIT_POLL_S = 0.1
_YIELD_S = 10.0  # A restarted instance first waits up to 5 s for NVML.


class Standby:
    """This instance until it takes over. `gpu_fault` returns why no CUDA program could start with its options, or None.

    `limits_fault` checks why it could not enforce limits.
    """

    def __init__(
        self,
        config: Config,
        *,
        gpu_fault: Callable[[], str | None],
        limits_fault: Callable[[], Awaitable[str | None]],
        control_plane: ControlPlane | None,
        inherited: InheritableSockets,
    ) -> None:
        self._config = config
        self._gpu_fault = gpu_fault
        self._limits_fault = limits_fault
        self._control_plane = control_plane
        self._pool = None if control_plane is None else control_plane.pool_preview
        self._inherited = inherited
        self._active_socket = config.debug_socket
        self._is_waiting = asyncio.Event()
        self._has_other_manager_dir = False
        self._is_checked = False
        self._fault = Fault()

    @property
    def fault(self) -> str | None:
        """Why the active instance must not be stopped for this one. None if it may."""
        return (self._fault.reason or None) if self._is_checked else "checking whether this instance can take over"

    async def wait(self, stop: asyncio.Event) -> None:
        """Returns when this process holds the writer lock and no other instance serves, or when `stop` is set.

        Raises:
            StartFailed: the lock cannot be opened.
        """
        path, may_yield = Path(self._config.agent.writer_lock), True
        async with run.background_tasks({"standby checks": self._serve_checks()}):
            while (lock := await locks.hold_unless_stopped(path, stop, on_wait=self._note_locked)) is not None:
                await self._wait_for_exit(stop)
                was_killed = sockets.is_dead(self._active_socket)  # An instance that exits removes its socket.
                if not (self._fault.reason and was_killed and may_yield):
                    break
                _log.info("waiting for the killed instance to restart", reason=self._fault.reason)
                os.close(lock)
                await is_set_within(stop, _YIELD_S)
                may_yield = sockets.has_listener(self._active_socket)

    def _note_locked(self) -> None:
        _log.info("waiting for the writer lock", reason="another dra-plugin holds it")
        self._is_waiting.set()

    async def _wait_for_exit(self, stop: asyncio.Event) -> None:
        """Waits for an active instance that the lock does not exclude, because it has another manager directory."""
        while sockets.has_listener(self._active_socket) and not stop.is_set():
            if not self._has_other_manager_dir:
                _log.info("waiting for the active dra-plugin to exit", reason="it does not hold this writer lock")
            self._has_other_manager_dir = True
            self._is_waiting.set()
            await is_set_within(stop, _EXIT_POLL_S)

    async def _serve_checks(self) -> None:
        await self._is_waiting.wait()
        plane = self._control_plane
        async with run.background_tasks({} if plane is None else {"pool preview": plane.preview_pool()}):
            for pause_s in backoff.delays_s(longest_s=_LONGEST_POLL_S):
                fault = await self._find_fault()
                self._is_checked = True
                if fault is None:
                    self._fault.end()
                elif self._fault.begins(fault):
                    _log.error("not ready to take over", reason=fault)
                await asyncio.sleep(pause_s)

    async def _find_fault(self) -> str | None:
        if fault := self._gpu_fault() or self._kubelet_fault() or await self._manager_dir_fault():
            return fault
        active = await read_debug_page(self._active_socket, "state") or {}
        if not active.get("disk_fault") and (fault := _unwritable((Path(self._config.agent.claims), self._config.cdi_dir))):
            return fault
        if self._control_plane and not active.get("api_fault") and (fault := await self._control_plane.find_access_fault()):
            return fault
        if self._pool and (fault := await self._pool.find_fault()):
            return fault
        if active.get("limits_fault") or (self._pool and not self._pool.has_shares):
            return None
        return await self._limits_fault()

    def _kubelet_fault(self) -> str | None:
        """Returns why kubelet would not find this instance.

        The directory is right if the active instance uses it too, or if kubelet listens there.
        """
        paths = self._config.kubelet
        is_used = any(map(sockets.has_listener, (self._config.successor_socket, self._config.pod_resources_socket)))
        registered = paths.inherited_from(self._inherited.current())
        if not is_used or (registered is not None and not registered.registration.is_socket()):
            return (
                f"kubelet does not use {self._config.kubelet_dir}: set kubeletDir in the site settings or Helm values to "
                "kubelet's --root-dir: docs/operate/distributions.md"
            )
        return _unwritable((paths.service.parent, paths.registration.parent))

    async def _manager_dir_fault(self) -> str | None:
        if not self._has_other_manager_dir or await read_debug_page(self._active_socket, "claims") == {}:
            return None
        return (
            f"the active dra-plugin keeps its claims in another manager directory than {self._config.settings.host.root}, so "
            "they would be lost: restore managerDir in the site settings or Helm values, or delete the node's GPU pods"
        )


def _unwritable(directories: Iterable[Path]) -> str | None:
    """Names the first directory that is missing or read-only. A full disk does not count: dra-plugin starts on one."""
    for directory in directories:
        if not os.access(directory, os.W_OK | os.X_OK):
            return f"{directory} is not writable: check the volume that is mounted there, and its file system"
    return None
