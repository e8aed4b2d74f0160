"""The inventory while NVML answers, fails and hangs."""

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_gpus.idle import IdleSchedule
from vgpu_gpus.inventory import Inventory
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.reader import NvmlReader
from vgpu_gpus.readings import DriverUnusable, GpuSnapshot, Reading
from vgpu_gpus.watch import InventoryCache
from vgpu_state.errors import NotReady
from vgpu_state.objects.driver_faults import DriverFault
from vgpu_testkit.dra.values import INVENTORY
from vgpu_testkit.messages import Mentions
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")


class Driver:
    """Stands for NVML: returns `says`, or raises it. Hangs while `hangs` is clear."""

    def __init__(self) -> None:
        self.says: Inventory | Exception = INVENTORY
        self.hangs = threading.Event()
        self.hangs.set()
        self.calls = 0
        self.called = threading.Event()
        self.shortfall = ""

    def poll(self) -> GpuSnapshot:
        self.calls += 1
        self.called.set()
        assert self.hangs.wait(60)
        if isinstance(self.says, Exception):
            raise self.says
        readings = {gpu.uuid: Reading() for gpu in self.says.gpus}
        return GpuSnapshot(inventory=self.says, readings=readings, users=frozenset({4711}), shortfall=self.shortfall)


class Witness:
    """How the polls ended, in words."""

    def __init__(self) -> None:
        self.saw: list[str] = []

    def on_poll(self, look: GpuSnapshot) -> None:
        self.saw.append(f"{len(look.readings)} answered")

    def unreachable(self, reason: str) -> None:
        self.saw.append(reason)

    def unanswered(self) -> None:
        self.saw.append("unanswered")


class DriverWitness(Witness):
    def driver_unusable(self, fault: DriverFault) -> None:
        self.saw.append(fault)


@pytest.fixture
def driver() -> Iterator[Driver]:
    driver = Driver()
    yield driver
    driver.hangs.set()


@pytest.fixture
def changes() -> list[str]:
    return []


@pytest.fixture
def witness() -> Witness:
    return Witness()


@pytest.fixture
def gpus(driver: Driver, changes: list[str], witness: Witness) -> InventoryCache:
    return InventoryCache(driver.poll, on_change=lambda: changes.append("changed"), watcher=witness, schedule=IdleSchedule())


def unknown(gpus: InventoryCache) -> str:
    with pytest.raises(NotReady) as rejection:
        gpus.inventory()
    return str(rejection.value)


async def test_inventory_is_not_ready_before_it_was_read(gpus: InventoryCache) -> None:
    assert unknown(gpus) == "the GPUs of this node are not known: the GPU inventory has not been read yet"


async def test_inventory_is_what_was_read(gpus: InventoryCache, changes: list[str]) -> None:
    await gpus.refresh(patience_s=5)

    assert (gpus.inventory(), gpus.fault, changes) == (INVENTORY, None, ["changed"])


async def test_users_are_those_of_the_last_successful_poll(gpus: InventoryCache, driver: Driver) -> None:
    assert gpus.users() == frozenset()
    await gpus.refresh(patience_s=5)
    driver.says = NotReady("no driver")
    await gpus.refresh(patience_s=5)

    assert gpus.users() == {4711}


async def test_change_is_told_once(gpus: InventoryCache, driver: Driver, changes: list[str]) -> None:
    await gpus.refresh(patience_s=5)
    await gpus.refresh(patience_s=5)
    assert changes == ["changed"]

    driver.says = replace(INVENTORY, driver_version="570.00")
    await gpus.refresh(patience_s=5)
    assert changes == ["changed", "changed"]


async def test_hung_nvml_leaves_the_last_inventory_and_says_so(
    gpus: InventoryCache, driver: Driver, witness: Witness, virtual_time: VirtualTime
) -> None:
    await gpus.refresh(patience_s=5)
    driver.hangs.clear()

    with virtual_time.threads_blocked():
        await gpus.refresh(patience_s=0.05)

    assert gpus.inventory() == INVENTORY
    assert gpus.fault == Mentions("NVML", "0.05 s")
    assert witness.saw == ["8 answered", "unanswered"]


async def test_hung_nvml_is_not_called_a_second_time_and_heals(
    gpus: InventoryCache, driver: Driver, virtual_time: VirtualTime
) -> None:
    driver.hangs.clear()
    with virtual_time.threads_blocked():
        await gpus.refresh(patience_s=0.05)
        await gpus.refresh(patience_s=0.05)
    assert driver.called.wait(60)
    assert driver.calls == 1
    assert unknown(gpus) == Mentions("not known", "NVML", "0.05 s")

    driver.hangs.set()
    await gpus.refresh(patience_s=5)
    assert (driver.calls, gpus.fault, gpus.inventory()) == (1, None, INVENTORY)


async def test_poll_that_was_abandoned_before_it_began_is_repeated(
    monkeypatch: pytest.MonkeyPatch, driver: Driver, witness: Witness
) -> None:
    """The wait for the writer lock can end at any moment, even between the request for a poll and its start."""
    driver.hangs.clear()
    busy = ThreadPoolExecutor(1)
    busy.submit(driver.hangs.wait, 60)
    monkeypatch.setattr("vgpu_gpus.watch.ThreadPoolExecutor", lambda *_, **__: busy)
    gpus = InventoryCache(driver.poll, on_change=lambda: None, watcher=witness, schedule=IdleSchedule())
    waiting = asyncio.create_task(gpus.refresh(patience_s=60))
    await asyncio.sleep(0)
    waiting.cancel()
    await asyncio.wait((waiting,))
    driver.hangs.set()

    await gpus.refresh(patience_s=5)

    assert (witness.saw, gpus.inventory()) == (["8 answered"], INVENTORY)


async def test_gpus_are_kept_as_lost_while_there_is_no_driver(gpus: InventoryCache, driver: Driver, witness: Witness) -> None:
    await gpus.refresh(patience_s=5)
    driver.says = NotReady("NVML error: Driver Not Loaded")

    await gpus.refresh(patience_s=5)
    assert (gpus.inventory().gpus, gpus.fault) == (INVENTORY.gpus, "NVML error: Driver Not Loaded")
    assert gpus.inventory().lost == {gpu.uuid for gpu in INVENTORY.gpus}

    driver.says = replace(INVENTORY, driver_version="570.00")
    await gpus.refresh(patience_s=5)
    assert (gpus.inventory(), gpus.fault) == (driver.says, None)
    assert witness.saw == ["8 answered", "NVML error: Driver Not Loaded", "8 answered"]


@pytest.mark.parametrize(("observer", "expected"), [(DriverWitness, DriverFault.MISSING), (Witness, "no library in /usr")])
async def test_observer_gets_the_drivers_fault_if_it_has_the_method_and_otherwise_the_error(driver, observer, expected) -> None:
    witness = observer()
    gpus = InventoryCache(driver.poll, on_change=lambda: None, watcher=witness, schedule=IdleSchedule())

    for error in (DriverUnusable(DriverFault.MISSING, "no library in /usr"), NotReady("no driver")):
        driver.says = error
        await gpus.refresh(patience_s=5)

    assert witness.saw == [expected, "no driver"]


async def test_driver_root_that_cannot_be_read_is_said_and_ends_nothing(gpus: InventoryCache, driver: Driver) -> None:
    driver.says = OSError(5, "Input/output error", "/driver-root/usr")

    await gpus.refresh(patience_s=5)

    assert gpus.fault == "[Errno 5] Input/output error: '/driver-root/usr'"


async def test_lost_gpu_stays_and_is_no_fault_of_the_others(gpus: InventoryCache, driver: Driver, witness: Witness) -> None:
    await gpus.refresh(patience_s=5)
    driver.says = replace(INVENTORY, gpus=INVENTORY.gpus[1:], unreadable=("GPU at NVML index 0: GPU is lost",))

    with capture_logs() as lines:
        await gpus.refresh(patience_s=5)
        await gpus.refresh(patience_s=5)

    assert (gpus.fault, gpus.unreadable) == (None, ("GPU at NVML index 0: GPU is lost",))
    assert (gpus.inventory().gpus, gpus.inventory().lost) == (INVENTORY.gpus, {INVENTORY.gpus[0].uuid})
    assert witness.saw == ["8 answered", "7 answered", "7 answered"]
    assert [line["reason"] for line in lines if line["event"] == "GPU not readable"] == ["GPU at NVML index 0: GPU is lost"]


async def test_gpus_that_nvml_does_not_count_are_a_fault_while_the_others_serve(
    driver: Driver, witness: Witness, gpus: InventoryCache
) -> None:
    driver.shortfall = "NVML finds 8 GPUs, but the kernel driver has 9"
    await gpus.refresh(patience_s=5)
    assert (gpus.fault, gpus.inventory(), witness.saw) == (driver.shortfall, INVENTORY, ["8 answered"])

    driver.shortfall = ""
    await gpus.refresh(patience_s=5)
    assert gpus.fault is None


async def test_lost_gpu_goes_when_another_has_its_place(gpus: InventoryCache, driver: Driver) -> None:
    await gpus.refresh(patience_s=5)
    driver.says = replace(INVENTORY, gpus=(replace(INVENTORY.gpus[1], index=0, minor=0), *INVENTORY.gpus[2:]))

    await gpus.refresh(patience_s=5)

    assert gpus.inventory() == driver.says


async def test_lost_gpu_stays_in_its_place_when_the_others_move_up(gpus: InventoryCache, driver: Driver) -> None:
    """NVML numbers the GPUs that it finds as it is opened; their device nodes keep their minors."""
    await gpus.refresh(patience_s=5)
    moved_up = tuple(replace(gpu, index=gpu.index - 1) for gpu in INVENTORY.gpus[3:])
    driver.says = replace(INVENTORY, gpus=(*INVENTORY.gpus[:2], *moved_up))

    await gpus.refresh(patience_s=5)

    assert gpus.lost == (INVENTORY.gpus[2].uuid,)
    assert [gpu.uuid for gpu in gpus.inventory().gpus] == [gpu.uuid for gpu in INVENTORY.gpus]


async def test_requested_poll_runs_immediately(gpus: InventoryCache, driver: Driver, witness: Witness) -> None:
    async with asyncio.timeout(10), asyncio.TaskGroup() as running:
        serving = running.create_task(gpus.serve(every_s=3600))
        gpus.poll_soon()
        while not witness.saw:
            await asyncio.sleep(0.001)
        serving.cancel()

    assert driver.calls == 1


# The reader. NVML itself is read in processes of its own, in tests/system: pynvml keeps one library for good.


def test_driver_root_without_a_driver_is_said(tmp_path: Path) -> None:
    with pytest.raises(NotReady) as rejection:
        NvmlReader(NvmlLibrary(tmp_path)).poll()

    assert str(rejection.value).startswith(f"no libnvidia-ml.so.1 under {tmp_path} (--driver-root): install the NVIDIA driver")
    assert "usr/lib64" in str(rejection.value)


def test_library_that_cannot_be_loaded_is_said(tmp_path: Path) -> None:
    library = tmp_path / "usr/lib64/libnvidia-ml.so.1"
    library.parent.mkdir(parents=True)
    library.write_bytes(b"no ELF file")

    with pytest.raises(NotReady, match=rf"^cannot load {library}: "):
        NvmlReader(NvmlLibrary(tmp_path)).poll()
