"""A node whose driver reports thread IDs keeps its shares, and warns for as long as it has that driver."""

import asyncio
from dataclasses import replace

from vgpu_dra.preconditions.thread_ids import warn_of_thread_ids
from vgpu_gpus.inventory import Inventory
from vgpu_gpus.process_view import ProcessView
from vgpu_state.errors import NotReady
from vgpu_testkit.virtual_time import VirtualTime

AFFECTED = Inventory(gpus=(), driver_version="570.144", cuda_version=(12, 8), process_view=ProcessView.THREAD_IDS)
WARNING = (
    "the open kernel modules of GPU driver 570.144 identify a process by the thread that initialized CUDA. Once that thread has "
    "exited, the process's memory is neither limited nor reported. Shares stay available; install the open kernel modules of "
    "driver 570.148.08, 575.57.08, 580 or a later release of these branches, or the proprietary ones"
)


def test_affected_driver_keeps_its_shares_and_the_pids_of_the_container() -> None:
    AFFECTED.check_reports_memory()

    assert AFFECTED.has_own_pids


async def test_warning_is_repeated_before_its_event_expires_until_the_driver_is_upgraded(virtual_time: VirtualTime) -> None:
    inventories: list[Inventory] = []
    warnings: list[str] = []

    def inventory() -> Inventory:
        if not inventories:
            raise NotReady("the GPUs have not been read yet")
        return inventories[-1]

    async def count_after(minutes: float) -> int:
        await virtual_time.advance(60 * minutes)
        return len(warnings)

    watch = asyncio.create_task(warn_of_thread_ids(inventory, warnings.append))
    counts = [await count_after(5)]
    inventories.append(AFFECTED)
    counts += [await count_after(2), await count_after(55)]
    inventories.append(replace(AFFECTED, driver_version="570.148.08", process_view=ProcessView.OWN_PIDS))
    counts.append(await count_after(180))
    inventories.append(AFFECTED)
    counts.append(await count_after(2))
    watch.cancel()

    assert (counts, set(warnings)) == ([0, 1, 2, 2, 3], {WARNING})
