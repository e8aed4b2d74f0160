"""The monitor between NVML, the disk and those who are told."""

import asyncio
import threading
from collections import Counter
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_daemon.workers import Workers
from vgpu_gpus.health.file import HealthFile
from vgpu_gpus.health.monitor import HealthMonitor, MonitorEventHandler
from vgpu_gpus.health.values import Condition, DeviceHealth, NodeHealth, ReportedHealth
from vgpu_gpus.readings import Event, EventKind, GpuSnapshot, Reading
from vgpu_gpus.xids import XidList, XidRules
from vgpu_state import durable
from vgpu_testkit.dra.values import INVENTORY, MIG
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")

GPU2 = INVENTORY.gpus[2].uuid
ALL = frozenset(gpu.uuid for gpu in INVENTORY.gpus)
LOOK = GpuSnapshot(inventory=INVENTORY, readings={uuid: Reading() for uuid in ALL})
XID_79 = Event(gpu=GPU2, kind=EventKind.XID, code=79)

Step = tuple[NodeHealth, NodeHealth]


class Clock:
    """Time as the test says."""

    now = 1000.0

    def __call__(self) -> float:
        return self.now


class Silence:
    """A listener on whose thread nothing happens."""

    def __init__(self) -> None:
        self.asked = 0

    def start(self) -> None:
        """There is nothing to begin."""

    def register_again(self) -> None:
        self.asked += 1


class Counts(Counter[str]):
    """What the service's metrics would count."""

    def on_poll(self) -> None:
        self["looked"] += 1

    def on_event(self, kind: str) -> None:
        self[kind] += 1

    def file_failed(self) -> None:
        self["file_failed"] += 1


class Told:
    """Keeps the changes that were reported, and does what the test wants done then."""

    def __init__(self) -> None:
        self.changes: list[Step] = []
        self.looks = 0
        self.on_change: Callable[[], object] = lambda: None

    def report(self, before: NodeHealth, now: NodeHealth) -> None:
        self.changes.append((before, now))
        self.on_change()

    def poll_soon(self) -> None:
        self.looks += 1


class SlowFile(HealthFile):
    """A disk that hangs until it is let go."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.goes_on = threading.Event()

    def save(self, current: Callable[[], NodeHealth]) -> NodeHealth:
        assert self.goes_on.wait(60)
        return super().save(current)


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def file(tmp_path: Path) -> HealthFile:
    return HealthFile(tmp_path / "health.json")


@pytest.fixture
def counts() -> Counts:
    return Counts()


@pytest.fixture
async def monitor(file: HealthFile, counts: Counts, clock: Clock) -> HealthMonitor:
    monitor = HealthMonitor(file, XidRules(), counts, poll_s=10, clock=clock)
    await monitor.load(Workers(), boot_id="boot-1")
    return monitor


async def serve(monitor: HealthMonitor, listener: Silence, told: Told) -> None:
    """Serves until cancelled, with those around it in `told`."""
    await monitor.serve(lambda _: listener, Workers(), on_change=told.report, poll_soon=told.poll_soon)


@pytest.fixture
def told() -> Told:
    return Told()


@pytest.fixture
async def serving(monitor: HealthMonitor, told: Told) -> AsyncIterator[Silence]:
    """The monitor serves; what it listens with."""
    silence = Silence()
    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        task = group.create_task(serve(monitor, silence, told))
        await asyncio.sleep(0)
        yield silence
        task.cancel()


async def until_tainted(monitor: HealthMonitor) -> None:
    async with asyncio.timeout(10):
        while not monitor.taints():
            await monitor.changed.wait()


@pytest.mark.usefixtures("serving")
async def test_a_taint_is_on_disk_before_anyone_is_told(monitor: HealthMonitor, told: Told, file: HealthFile) -> None:
    seen: list[NodeHealth | None] = []
    told.on_change = lambda: seen.append(file.load())

    monitor.on_event(XID_79)
    await until_tainted(monitor)

    assert [node.gpus[GPU2].critical_xid for node in seen if node] == [79]


async def test_xid_that_arrives_as_a_save_ends_is_on_disk_before_it_is_reported(monitor, told, file):
    class LateWorkers(Workers):
        """Delivers the XID between the end of the first write and its result."""

        async def run(self, *arguments, **options):
            result = await super().run(*arguments, **options)
            if not told.changes:
                monitor.on_event(XID_79)
            return result

    stored = []
    told.on_change = lambda: stored.append((monitor.taints().keys(), file.load().taints.keys()))
    task = asyncio.create_task(monitor.serve(lambda _: Silence(), LateWorkers(), on_change=told.report, poll_soon=lambda: None))

    monitor.on_poll(LOOK)
    await until_tainted(monitor)
    task.cancel()

    assert stored == [(set(), set()), ({GPU2}, {GPU2})]


async def test_a_disk_that_hangs_keeps_no_taint_back_and_gets_it_later(
    tmp_path: Path, counts: Counts, clock: Clock, file: HealthFile, virtual_time: VirtualTime
) -> None:
    slow = SlowFile(tmp_path / "health.json")
    monitor = HealthMonitor(slow, XidRules(), counts, poll_s=10, clock=clock)
    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        task = group.create_task(serve(monitor, Silence(), Told()))
        await asyncio.sleep(0)
        monitor.on_event(XID_79)
        with virtual_time.threads_blocked():
            await until_tainted(monitor)
        assert counts["file_failed"] == 1
        assert file.load() is None

        slow.goes_on.set()
        while (stored := file.load()) is None:
            await asyncio.sleep(0.001)
        task.cancel()

    assert stored.gpus[GPU2].critical_xid == 79


@pytest.mark.parametrize("stall_s", [0, 60], ids=["control", "stalled"])
async def test_late_write_takes_one_thread_and_leaves_the_current_state(monitor, file, virtual_time, monkeypatch, stall_s):
    """The GPU is lost, and returns while that is still being written."""
    workers, writing, resumed, write = Workers(), threading.Event(), threading.Event(), durable.replace_file

    def write_late(*arguments, **options) -> None:
        writing.set()
        assert resumed.wait(60)
        write(*arguments, **options)

    task = asyncio.create_task(monitor.serve(lambda _: Silence(), workers, on_change=Told().report, poll_soon=lambda: None))
    monitor.on_poll(LOOK)
    await virtual_time.advance(10)
    monkeypatch.setattr(durable, "replace_file", write_late)
    monitor.unreachable("NVML error")
    await asyncio.to_thread(writing.wait)
    with virtual_time.threads_blocked():
        for _ in range(stall_s // 10):
            await virtual_time.advance(10)
            monitor.unreachable("NVML error")
    for _ in range(10):
        monitor.on_poll(LOOK)
    await _occupy(workers, threads=3)

    resumed.set()
    await _occupy(workers, threads=4)
    await virtual_time.advance(1)
    task.cancel()

    assert (file.load().taints, monitor.taints()) == ({}, {})


async def _occupy(workers: Workers, *, threads: int) -> None:
    """Returns once this many of Prepare's threads are free at the same time."""
    barrier = threading.Barrier(threads, timeout=60)
    await asyncio.gather(*(workers.run(barrier.wait) for _ in range(threads)))


async def test_failed_write_is_retried_after_the_next_poll(
    tmp_path: Path, serving: Silence, monitor: HealthMonitor, counts: Counts, file: HealthFile
) -> None:
    obstacle = tmp_path / "health.json"
    obstacle.mkdir()
    monitor.on_event(XID_79)
    await until_tainted(monitor)
    assert counts["file_failed"] == 1
    obstacle.rmdir()

    monitor.on_poll(LOOK)

    while (stored := file.load()) is None:
        await asyncio.sleep(0.001)
    assert stored.gpus[GPU2].critical_xid == 79
    assert serving.asked == 0


@pytest.mark.usefixtures("serving")
async def test_polls_of_healthy_gpus_write_one_file_and_send_no_notification(
    tmp_path: Path, monitor: HealthMonitor, told: Told, file: HealthFile, virtual_time: VirtualTime
) -> None:
    monitor.on_poll(LOOK)
    while not told.changes:
        await asyncio.sleep(0.001)
    assert file.load() is not None
    before = (tmp_path / "health.json").stat()

    for _ in range(5):
        monitor.on_poll(LOOK)
        await virtual_time.advance(0.01)

    assert (tmp_path / "health.json").stat() == before
    assert len(told.changes) == 1


@pytest.mark.usefixtures("serving")
async def test_what_the_ear_hears_on_its_thread_reaches_the_monitor(
    monitor: HealthMonitor, told: Told, virtual_time: VirtualTime
) -> None:
    ear = MonitorEventHandler(monitor, asyncio.get_running_loop())

    def listen() -> None:
        ear.listening(ALL - {GPU2}, frozenset({GPU2}))
        ear.on_event(XID_79)
        ear.failed("GPU is lost")

    await asyncio.to_thread(listen)
    await virtual_time.advance(0.1)

    assert [taint.key for taint in monitor.taints()[GPU2]] == ["manager.nvidia.com/xid", "manager.nvidia.com/unmonitored"]
    assert told.looks == 1


async def test_ear_of_a_process_that_ends_hears_nothing(monitor: HealthMonitor) -> None:
    loop = asyncio.new_event_loop()
    loop.close()

    MonitorEventHandler(monitor, loop).on_event(XID_79)

    assert monitor.taints() == {}


async def test_what_was_seen_while_another_process_served_is_known(file: HealthFile, counts: Counts, clock: Clock) -> None:
    standby = HealthMonitor(file, XidRules(), counts, poll_s=10, clock=clock)
    standby.on_poll(GpuSnapshot(inventory=INVENTORY, readings={**LOOK.readings, GPU2: Reading(recovery_action=1)}))
    file.save(lambda: NodeHealth(boot_id="boot-1", gpus={GPU2: DeviceHealth(critical_xid=79)}))

    await standby.load(Workers(), boot_id="boot-1")
    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        task = group.create_task(serve(standby, Silence(), Told()))
        await standby.changed.wait()
        task.cancel()

    assert [taint.value for taint in standby.taints()[GPU2]] == ["79", "gpu-reset"]


async def test_changed_gpus_are_subscribed_to_events_again(serving: Silence, monitor: HealthMonitor) -> None:
    monitor.gpus_changed()

    assert serving.asked == 1


@pytest.mark.usefixtures("serving")
async def test_a_deaf_listener_leaves_the_gpus_unmonitored_until_it_is_heard_again(monitor: HealthMonitor, clock: Clock) -> None:
    monitor.listening(ALL, frozenset())
    clock.now += 16
    monitor.on_poll(LOOK)
    await until_tainted(monitor)
    assert {taint.key for taints in monitor.taints().values() for taint in taints} == {"manager.nvidia.com/unmonitored"}
    assert len(monitor.taints()) == 8

    monitor.beat()
    monitor.on_poll(LOOK)
    while monitor.taints():
        await monitor.changed.wait()


async def test_where_no_event_counts_no_gpu_is_unmonitored_whatever_was_known(
    file: HealthFile, counts: Counts, clock: Clock
) -> None:
    file.save(lambda: NodeHealth(boot_id="boot-1", gpus={GPU2: DeviceHealth(is_unmonitored=True)}))
    monitor = HealthMonitor(file, XidRules(disabled=XidList(is_everything=True)), counts, poll_s=10, clock=clock)
    await monitor.load(Workers(), boot_id="boot-1")
    assert monitor.taints()

    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        task = group.create_task(serve(monitor, Silence(), Told()))
        monitor.listening(ALL - {GPU2}, frozenset({GPU2}))
        while monitor.taints():
            await monitor.changed.wait()
        task.cancel()


async def test_proof_of_life_is_the_older_of_polls_and_heartbeats(serving: Silence, monitor: HealthMonitor, clock: Clock) -> None:
    assert (monitor.quiet_s, monitor.is_alive) == (0, True)

    clock.now += 12
    monitor.beat()
    assert (monitor.quiet_s, monitor.is_alive) == (2, True)

    clock.now += 14
    monitor.on_poll(LOOK)
    assert (monitor.quiet_s, monitor.is_alive) == (14, True)

    clock.now += 17
    assert (monitor.quiet_s, monitor.is_alive) == (31, False)
    assert monitor.state_of(GPU2) == ReportedHealth(
        condition=Condition.UNKNOWN, message="NVML has not responded for more than 30 s"
    )
    assert serving.asked == 0


def partitioned(uuid: str) -> GpuSnapshot:
    """Returns a snapshot in which a GPU has one MIG device."""
    gpus = tuple(replace(gpu, is_mig=True, mig_devices=(MIG,)) if gpu.uuid == uuid else gpu for gpu in INVENTORY.gpus)
    return replace(LOOK, inventory=replace(INVENTORY, gpus=gpus))


@pytest.mark.usefixtures("serving")
async def test_a_mig_device_has_its_own_errors_and_those_of_its_gpu(monitor: HealthMonitor, counts: Counts) -> None:
    monitor.on_poll(partitioned(GPU2))
    monitor.on_event(Event(gpu=GPU2, kind=EventKind.XID, code=74, gpu_instance=MIG.gpu_instance))
    await until_tainted(monitor)
    assert [monitor.state_of(uuid).condition for uuid in (GPU2, MIG.uuid)] == [Condition.HEALTHY, Condition.UNHEALTHY]

    monitor.on_event(XID_79)
    while monitor.state_of(GPU2).condition is Condition.HEALTHY:
        await monitor.changed.wait()

    reset = "XID 79 was reported, which requires a reboot or repair"
    assert monitor.state_of(MIG.uuid) == ReportedHealth(condition=Condition.UNHEALTHY, message=f"{reset}; XID 74 was reported")
    assert (counts["xid_critical"], counts["xid_needs_reset"]) == (1, 1)


@pytest.mark.usefixtures("serving")
async def test_error_of_an_unknown_gpu_instance_is_attributed_to_the_gpu(monitor: HealthMonitor) -> None:
    monitor.on_poll(partitioned(GPU2))
    monitor.on_event(Event(gpu=GPU2, kind=EventKind.XID, code=74, gpu_instance=MIG.gpu_instance + 1))
    await until_tainted(monitor)

    assert monitor.taints().keys() == {GPU2}


@pytest.mark.usefixtures("serving")
async def test_memory_error_triggers_a_poll_that_decides(monitor: HealthMonitor, told: Told) -> None:
    monitor.on_event(Event(gpu=GPU2, kind=EventKind.UNCORRECTED_ECC))
    assert (told.looks, monitor.taints()) == (1, {})

    monitor.on_poll(LOOK)
    await until_tainted(monitor)

    assert [taint.key for taint in monitor.taints()[GPU2]] == ["manager.nvidia.com/ecc"]
