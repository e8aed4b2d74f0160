"""How the readers treat gpu-setup's status file as it ages and changes."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_daemon import run
from vgpu_dra.health.unchecked import UncheckedHealth
from vgpu_gpus.idle import IdleSchedule
from vgpu_gpus.readings import GpuSnapshot, Reading
from vgpu_gpus.setup.file import StatusFile
from vgpu_gpus.setup.watch import SetupInventoryCache
from vgpu_testkit.dra.values import INVENTORY

GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000"
SCHEMA_1 = f"""{{"schema": 1, "boot_id": "b", "written_ms": 100000, "fault": "", "gpus": [{{
    "uuid": "{GPU}", "read_ms": 100000, "memory_bytes": 80, "used_bytes": 8, "blocked_slices": [2, 3], "a_later_key": 1,
    "reading": {{"recovery_action": 1, "uncorrected_errors": 4, "needs_reset": false}},
    "migs": [{{"uuid": "MIG-1", "memory_bytes": 20, "cores_percent": 28,
               "processes": [{{"pid": 7, "memory_bytes": 8, "compute_percent": null}}]}}]}}]}}"""


def status_file(folder: Path, *, now_s: float) -> StatusFile:
    for name, content in (("status/gpus.json", SCHEMA_1), ("sys/kernel/random/boot_id", "b\n")):
        (folder / name).parent.mkdir(parents=True)
        (folder / name).write_text(content)
    return StatusFile(folder, proc_root=folder, clock=lambda: now_s)


@pytest.mark.parametrize(("now_s", "used_bytes", "users"), [(130, 8, {7}), (131, None, set())])
def test_readings_expire_and_instances_stay(tmp_path: Path, now_s: float, used_bytes: int | None, users: set[int]) -> None:
    file = status_file(tmp_path, now_s=now_s)

    gpu = file.gpu(GPU)

    assert gpu is not None
    assert (gpu.used_bytes, gpu.users, gpu.blocked_slices, len(gpu.migs)) == (used_bytes, users, {2, 3}, 1)
    assert ("has not updated" in file.fault()) is (used_bytes is None)


def test_the_file_supplies_only_the_readings_that_the_caller_lacks(tmp_path: Path) -> None:
    gpu = status_file(tmp_path, now_s=100).gpu(GPU)

    assert gpu is not None
    assert gpu.completed(Reading(recovery_action=0)) == Reading(recovery_action=0, uncorrected_errors=4)


async def test_a_change_of_instances_is_no_change_of_the_gpus(tmp_path: Path) -> None:
    file = status_file(tmp_path, now_s=100)
    inventory = replace(INVENTORY, gpus=(replace(INVENTORY.gpus[0], uuid=GPU, is_mig=True),))
    changes: list[str] = []
    has_news = asyncio.Event()
    gpus = SetupInventoryCache(
        lambda: GpuSnapshot(inventory=file.amend(inventory)),
        on_change=lambda: changes.append("gpus"),
        watcher=UncheckedHealth(),
        schedule=IdleSchedule(),
    )
    gpus.follow(file, on_instances=has_news.set)
    await gpus.refresh(patience_s=60)

    async with run.background_tasks({"gpus": gpus.serve()}):
        await has_news.wait()
        has_news.clear()
        (tmp_path / "status/gpus.json").write_text(SCHEMA_1.replace("[2, 3]", "[4]"))
        assert gpus.inventory().gpus[0].blocked_slices == {4}
        await has_news.wait()
        await gpus.refresh(patience_s=60)

    assert changes == ["gpus"]
