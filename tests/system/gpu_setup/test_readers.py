"""Without privileges, dra-plugin and the monitor know MIG devices from gpu-setup's file."""

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_simulator.node.daemons import Daemon
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.node.mig_driver import MigDriver
from vgpu_testkit.node.nvml_scenario import Program

GPU = GpuUuid("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000")
CLAIM = ClaimUid("3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")
READERS = """
    import os, pathlib, structlog
    from vgpu_gpus.setup.file import StatusFile
    from vgpu_gpus.nvml.library import NvmlLibrary
    from vgpu_gpus.nvml.reader import NvmlReader
    from vgpu_gpus.nvml.use import UsageReader
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
    os.environ.update({environment})
    def denied(*arguments):
        raise AssertionError("took a MIG handle")
    n.nvmlDeviceGetMigDeviceHandleByIndex = n.nvmlDeviceGetGpuInstanceById = denied
    library = NvmlLibrary(pathlib.Path(sys.argv[1]).parents[3])
    file = StatusFile(pathlib.Path(os.environ["VGPU_GPU_SETUP_DIR"]), proc_root=pathlib.Path("{proc_root}"))
    while sys.stdin.readline():
        look, use = NvmlReader(library, setup=file).poll(), UsageReader(library, setup=file).poll()[0]
        gpu = look.inventory.gpus[0]
        tell({{
            "memory_mib": [gpu.memory_bytes >> 20, use.use.memory_bytes >> 20],
            "devices": [[mig.profile, mig.owner] for mig in gpu.mig_devices],
            "placements": [len(one.mig_placements) for one in look.inventory.gpus[:3]],
            "blocked": sorted(gpu.blocked_slices),
            "users": sorted(look.users),
            "processes": [[one.pid for one in mig.processes] for mig in use.migs],
            "unreadable": look.inventory.unreadable,
        }})
"""


@pytest.fixture
def readers(idle_bench: DraBench, driver: MigDriver) -> Iterator[Program]:
    node = idle_bench.node
    program = Program(node, READERS.format(environment=gpu_setup.peer_environment(node), proc_root=idle_bench.host.proc_root))
    yield program
    program.end()


def read(readers: Program) -> Any:
    readers.go_on()
    return readers.hear()


def test_static_and_dynamic_instances_come_from_the_file(
    setup: Daemon, client: SetupClient, driver: MigDriver, readers: Program
) -> None:
    driver.create(GPU, 14, 0)
    setup.start()
    asyncio.run(setup.ready())

    with driver.in_use(GPU, 0):
        client.ensure_instance(CLAIM, GPU, profile_id=19, start=6)
        found = read(readers)

    assert found == {
        "memory_mib": [81559, 81559],
        "devices": [["2g.20gb", None], ["1g.10gb", CLAIM]],
        "placements": [25, 25, 0],
        "blocked": [0, 1],
        "users": [4_000_000],
        "processes": [[4_000_000], []],
        "unreadable": [],
    }


def test_devices_stay_when_the_file_becomes_unreadable(
    setup: Daemon, driver: MigDriver, readers: Program, idle_bench: DraBench
) -> None:
    driver.create(GPU, 14, 0)
    setup.start()
    asyncio.run(setup.ready())
    before = read(readers)

    (gpu_setup.directory(idle_bench.node) / "status/gpus.json").write_text("{")

    assert read(readers)["devices"] == before["devices"] == [["2g.20gb", None]]


def test_a_file_of_an_earlier_boot_is_ignored(setup: Daemon, driver: MigDriver, readers: Program, idle_bench: DraBench) -> None:
    driver.create(GPU, 14, 0)
    setup.start()
    asyncio.run(setup.ready())
    idle_bench.host.boot("22222222-2222-4222-8222-222222222222")

    found = read(readers)

    assert (found["devices"], found["placements"]) == ([], [0, 0, 0])
    assert found["unreadable"][0].endswith("gpus.json: it is from an earlier boot; check the pod vgpu-gpu-setup on this node")
