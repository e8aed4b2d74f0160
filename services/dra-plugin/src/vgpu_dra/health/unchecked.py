"""Takes the place of `vgpu_gpus.health.monitor.HealthMonitor` where the feature gate NVMLDeviceHealthCheck is off.

No GPU error is noticed and no GPU is tainted. The file with the health of the GPUs stays as it is, for a later dra-plugin with
the gate on.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from vgpu_daemon.workers import Workers
from vgpu_gpus.health.taints import Taints
from vgpu_gpus.health.values import Condition, DeviceHealth, NodeHealth, ReportedHealth
from vgpu_gpus.nvml.events import EventHandler, EventListener
from vgpu_gpus.readings import GpuSnapshot
from vgpu_state.ids import GpuUuid, MigUuid

_REASON = "health is not checked: the feature gate NVMLDeviceHealthCheck is disabled"


class UncheckedHealth:
    """Every GPU's health is unknown and stays so."""

    quiet_s = 0.0  # no monitoring is expected, so it never counts as stalled
    is_alive = True

    def __init__(self) -> None:
        self.changed = asyncio.Event()
        self.taints_before_reboot: Taints = {}

    async def load(self, workers: Workers, *, boot_id: str) -> None:
        """Loads nothing."""

    async def serve(
        self,
        listen: Callable[[EventHandler], EventListener],
        workers: Workers,
        *,
        on_change: Callable[[NodeHealth, NodeHealth], None],
        poll_soon: Callable[[], None],
    ) -> None:
        """Does nothing until cancelled."""
        await asyncio.Event().wait()

    def taints(self) -> Taints:
        return {}

    def current(self) -> dict[GpuUuid | MigUuid, DeviceHealth]:
        return {}

    def suspect_gpus(self) -> set[GpuUuid]:
        return set()

    def state_of(self, uuid: GpuUuid | MigUuid) -> ReportedHealth:
        return ReportedHealth(condition=Condition.UNKNOWN, message=_REASON)

    def show(self) -> dict[str, Any]:
        return {"reason": _REASON, "gpus": {}, "migs": {}}

    def gpus_changed(self) -> None:
        """Does nothing, like the three methods below."""

    def on_poll(self, snapshot: GpuSnapshot) -> None: ...

    def unreachable(self, reason: str) -> None: ...

    def unanswered(self) -> None: ...
