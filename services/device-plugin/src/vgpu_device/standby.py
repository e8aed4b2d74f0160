"""Keeps a new instance from advertising while the active one would serve the node better.

device-plugin has no lock: a new instance replaces the CDI files, and kubelet uses its registration at once. If it lacked the
driver's files, it would make all devices unhealthy and yet be Ready, so a rolling update would continue.
"""

import asyncio
from pathlib import Path

import structlog

from vgpu_daemon import backoff, sockets
from vgpu_daemon.faults import Fault
from vgpu_daemon.http.active_instance import read_debug_page
from vgpu_daemon.workers import Workers
from vgpu_device.offer_maker import AdvertisementBuilder
from vgpu_device.offer_watch import NodeView
from vgpu_state.errors import NotReady, VgpuError

_log = structlog.get_logger()

_FIRST_POLL_S, _LONGEST_POLL_S = 0.05, 1.0


class Standby:
    """This instance until it advertises. `active_socket` is the debug socket of the active instance."""

    def __init__(self, active_socket: Path, view: NodeView, maker: AdvertisementBuilder) -> None:
        self._active_socket = active_socket
        self._view = view
        self._maker = maker
        self._workers = Workers()
        self._fault = Fault()

    @property
    def fault(self) -> str | None:
        """Which file this instance lacks, unlike the active one. None if it lacks none."""
        return self._fault.reason or None

    async def wait(self) -> None:
        """Returns when no other instance is active, or this one would be no worse."""
        delays = backoff.delays_s(first_s=_FIRST_POLL_S, longest_s=_LONGEST_POLL_S)
        while sockets.has_listener(self._active_socket):
            try:
                fault = await self._find_fault()
            except NotReady:
                pass  # The GPUs or the settings are not known yet, which /readyz reports.
            else:
                if fault is None:
                    break
                if self._fault.begins(fault):
                    _log.error("not ready to take over", reason=fault)
            await asyncio.sleep(next(delays))
        self._fault.end()

    async def _find_fault(self) -> str | None:
        inventory, settings = self._view.inventory(), self._view.settings()
        if settings is None:
            raise NotReady("the configuration of this node is not known yet")
        try:
            missing = await self._workers.run(lambda: self._maker.preview(inventory, settings).missing_files())
        except VgpuError as exc:
            return str(exc)
        if not missing:
            return None
        active = await read_debug_page(self._active_socket, "state") or {}
        return None if active.get("not_offered") else next(iter(missing.values()))
