"""What dra-plugin tells of the health of its GPUs: to kubelet, to the Node, and in its metrics."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from pathlib import Path

import pytest

from vgpu_daemon.workers import Workers
from vgpu_dra.events.recorder import NoRecorder
from vgpu_dra.health.reporter import HealthReporter, MetricCounters
from vgpu_dra.kubelet.health_service import HealthReports, Report
from vgpu_dra.metrics import Metrics
from vgpu_gpus.health.file import HealthFile
from vgpu_gpus.health.monitor import HealthMonitor
from vgpu_gpus.health.values import Condition, DeviceHealth, NodeHealth
from vgpu_gpus.inventory import Inventory
from vgpu_gpus.readings import Event, EventKind
from vgpu_gpus.xids import XidRules
from vgpu_state.errors import NotReady
from vgpu_testkit.dra.values import INVENTORY, MIG
from vgpu_testkit.logs.node_events import NodeEvents

pytestmark = pytest.mark.usefixtures("virtual_time")

GPU2 = INVENTORY.gpus[2].uuid
XID_79 = Event(gpu=GPU2, kind=EventKind.XID, code=79)
WELL = NodeHealth(boot_id="boot-1", gpus={GPU2: DeviceHealth()})


class Clock:
    """Time as the test says."""

    now = 1000.0

    def __call__(self) -> float:
        return self.now


class Silence:
    """A listener on whose thread nothing happens."""

    def start(self) -> None:
        """There is nothing to begin."""

    def ask_anew(self) -> None:
        """Does nothing."""


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
async def monitor(tmp_path: Path, clock: Clock) -> AsyncIterator[HealthMonitor]:
    """A monitor that serves."""
    metrics = Metrics()
    monitor = HealthMonitor(HealthFile(tmp_path / "health.json"), XidRules(), MetricCounters(metrics), poll_s=10, clock=clock)
    on_change = HealthReporter(NoRecorder(), on_taints=lambda: None, before_reboot={}).report
    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        task = group.create_task(
            monitor.serve(lambda _: Silence(), Workers(), on_change=on_change, poll_soon=lambda: None)  # type: ignore[arg-type,return-value]
        )
        await asyncio.sleep(0)
        yield monitor
        task.cancel()


# The Node and the metrics.


def test_device_that_gets_no_claims_is_reported_to_the_node_until_it_is_healthy() -> None:
    events, changes = NodeEvents(), list[None]()
    reporter = HealthReporter(events, on_taints=lambda: changes.append(None), before_reboot={})
    informing = NodeHealth(boot_id="boot-1", gpus={GPU2: DeviceHealth(benign_xid=13)})
    ill = NodeHealth(boot_id="boot-1", gpus={GPU2: DeviceHealth(critical_xid=79)}, migs={MIG.uuid: DeviceHealth(critical_xid=74)})

    for before, now in ((WELL, informing), (informing, ill), (ill, WELL)):
        reporter.report(before, now)

    assert events.recorded == [
        (
            "VgpuGpuUnhealthy",
            "Warning",
            f"GPU {GPU2} is unhealthy and accepts no new claims (manager.nvidia.com/xid): XID 79 was reported",
        ),
        (
            "VgpuGpuUnhealthy",
            "Warning",
            f"MIG device {MIG.uuid} is unhealthy and accepts no new claims (manager.nvidia.com/xid): XID 74 was reported",
        ),
        ("VgpuGpuRecovered", "Normal", f"GPU {GPU2} is healthy again and accepts new claims"),
    ]
    assert len(changes) == 3


# kubelet.


def reports_of(monitor: HealthMonitor, *, repeat_s: float) -> HealthReports:
    return HealthReports(monitor, lambda: INVENTORY, pool="node-a", repeat_s=repeat_s)


def condition(report: Report, name: str) -> Condition:
    return next(state.condition for device, state in report.devices if device == name)


async def test_reports_come_at_once_and_after_each_change(monitor: HealthMonitor) -> None:
    async with aclosing(reports_of(monitor, repeat_s=3600).all()) as reports:
        first = await anext(reports)
        monitor.on_event(XID_79)
        second = await anext(reports)

    assert [condition(report, "vgpu-2") for report in (first, second)] == [Condition.HEALTHY, Condition.UNHEALTHY]
    assert [condition(report, "gpu-3") for report in (first, second)] == [Condition.HEALTHY, Condition.HEALTHY]
    assert len(first.devices) == 16


async def test_reports_are_repeated_only_while_the_monitor_lives(monitor: HealthMonitor, clock: Clock) -> None:
    async with aclosing(reports_of(monitor, repeat_s=0.01).all()) as reports:
        first, again = await anext(reports), await anext(reports)
        assert first.devices == again.devices
        clock.now += 28  # 18 s after the next poll was due, 28 after the last beat
        waiting = asyncio.ensure_future(anext(reports))
        done, _ = await asyncio.wait([waiting], timeout=0.2)
        assert not done

        clock.now += 3

        unknown = await waiting
    assert {state.condition for _, state in unknown.devices} == {Condition.UNKNOWN}


async def test_report_says_until_when_it_was_known(monitor: HealthMonitor, clock: Clock) -> None:
    async with aclosing(reports_of(monitor, repeat_s=3600).all()) as reports:
        fresh = await anext(reports)
    clock.now += 20
    async with aclosing(reports_of(monitor, repeat_s=3600).all()) as reports:
        stale = await anext(reports)

    assert fresh.as_of_s - stale.as_of_s in (18, 19, 20)


async def test_report_is_empty_while_the_gpus_are_not_known(monitor: HealthMonitor) -> None:
    def unknown() -> Inventory:
        raise NotReady("not yet")

    async with aclosing(HealthReports(monitor, unknown, pool="node-a").all()) as reports:
        assert (await anext(reports)).devices == ()
