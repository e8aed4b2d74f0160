"""The gRPC service DRAResourceHealth: reports each device's health to kubelet, which shows it in the pod status.

A report is sent immediately, after each change, and every ten seconds. The periodic reports stop while dra-plugin cannot detect
GPU errors. After `LEASE_S`, kubelet then treats the devices' health as unknown, as dra-plugin does. The messages of v1 and
v1alpha1 are the same.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass
from types import ModuleType
from typing import Any, Protocol

from grpclib.const import Cardinality, Handler, Status
from grpclib.exceptions import GRPCError
from grpclib.server import Stream

from vgpu_daemon.grpc.limits.connections import ConcurrencyLimit, ConnectionLimiter
from vgpu_daemon.waiting import is_set_within
from vgpu_gpus.health.monitor import UNKNOWN_S
from vgpu_gpus.health.values import Condition, ReportedHealth
from vgpu_gpus.inventory import Inventory
from vgpu_proto import dra_health_v1, dra_health_v1alpha1
from vgpu_state.errors import NotReady
from vgpu_state.ids import DeviceName, GpuUuid, MigUuid

LEASE_S = int(UNKNOWN_S)
REPEAT_S = 10.0
# kubelet opens only one stream. Each open stream reduces the number of Prepare calls that can be served at once.
MAX_STREAMS = 16
_MAX_MESSAGE = 1024

VERSIONS = ("v1.DRAResourceHealth", "v1alpha1.DRAResourceHealth")


class HealthSource(Protocol):
    """The health of the GPUs. When it changes, the event `changed` is set and replaced by a new one."""

    changed: asyncio.Event

    @property
    def quiet_s(self) -> float: ...
    @property
    def is_alive(self) -> bool: ...
    def state_of(self, uuid: GpuUuid | MigUuid) -> ReportedHealth: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The health of every device. `as_of_s` is when it was last known for certain, in seconds since 1970."""

    devices: tuple[tuple[DeviceName, ReportedHealth], ...]
    as_of_s: int


class HealthReports:
    """Makes the reports for kubelet. `pool` is the node's name."""

    def __init__(
        self, monitor: HealthSource, inventory: Callable[[], Inventory], *, pool: str, repeat_s: float = REPEAT_S
    ) -> None:
        self.pool = pool
        self._monitor = monitor
        self._inventory = inventory
        self._repeat_s = repeat_s
        self.open = ConnectionLimiter(ConcurrencyLimit(of_all=MAX_STREAMS, of_group=MAX_STREAMS))

    async def all(self) -> AsyncGenerator[Report]:
        """Yields reports indefinitely. A slow reader skips the intermediate ones."""
        last_sent: Report | None = None
        while True:
            changed = self._monitor.changed
            report = self._report()
            if last_sent is None or report.devices != last_sent.devices or self._monitor.is_alive:
                yield report
                last_sent = report
            await is_set_within(changed, self._repeat_s)

    def _report(self) -> Report:
        try:
            devices = self._inventory().devices()
        except NotReady:
            devices = {}
        return Report(
            devices=tuple((name, self._monitor.state_of(device.uuid)) for name, device in devices.items()),
            as_of_s=int(time.time() - self._monitor.quiet_s),
        )


class HealthService:
    """One version of the service. `api` is its generated module."""

    def __init__(self, reports: HealthReports, *, api: ModuleType, package: str) -> None:
        self._reports = reports
        self._api: Any = api  # Any: generated modules with the same names
        self._path = f"/{package}.DRAResourceHealth/NodeWatchResources"

    def __mapping__(self) -> dict[str, Handler]:
        request, response = self._api.NodeWatchResourcesRequest, self._api.NodeWatchResourcesResponse
        return {self._path: Handler(self._watch, Cardinality.UNARY_STREAM, request, response)}

    async def _watch(self, stream: Stream[Any, Any]) -> None:
        await stream.recv_message()
        if not self._reports.open.enter(""):
            raise GRPCError(Status.RESOURCE_EXHAUSTED, f"{MAX_STREAMS} health streams are already open")
        try:
            async with aclosing(self._reports.all()) as reports:
                async for report in reports:
                    await stream.send_message(self._message(report))
        finally:
            self._reports.open.leave("")

    def _message(self, report: Report) -> Any:
        status_by_condition = {
            Condition.HEALTHY: self._api.HealthStatus.HEALTHY,
            Condition.UNHEALTHY: self._api.HealthStatus.UNHEALTHY,
            Condition.UNKNOWN: self._api.HealthStatus.UNKNOWN,
        }
        return self._api.NodeWatchResourcesResponse(
            devices=[
                self._api.DeviceHealth(
                    device=self._api.DeviceIdentifier(pool_name=self._reports.pool, device_name=name),
                    health=status_by_condition[state.condition],
                    last_updated_time=report.as_of_s,
                    health_check_timeout_seconds=LEASE_S,
                    message=state.message[:_MAX_MESSAGE],
                )
                for name, state in report.devices
            ]
        )


def services(reports: HealthReports) -> list[HealthService]:
    """Returns one service per API version that kubelet may use."""
    return [
        HealthService(reports, api=dra_health_v1, package="v1"),
        HealthService(reports, api=dra_health_v1alpha1, package="v1alpha1"),
    ]
