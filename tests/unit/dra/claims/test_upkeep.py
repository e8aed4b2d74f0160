"""Background jobs are requested often and run once, and no fault stops them."""

import asyncio
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_daemon.workers import BackgroundJob
from vgpu_dra.claims.upkeep import Housekeeping
from vgpu_dra.tree.files import ClaimsTree
from vgpu_gpus.driver.catalog import WHOLE_DRIVER
from vgpu_simulator.polling import PATIENCE_S
from vgpu_state.claims import Binding, PodRef
from vgpu_state.errors import StorageFailed
from vgpu_state.ids import ClaimUid
from vgpu_testkit.dra.tree import ALLOCATION, DraTree


class StuckTrash(ClaimsTree):
    """A trash one entry of which cannot be removed; counts the passes."""

    def __init__(self, node: DraTree) -> None:
        super().__init__(node.agent, node.cdi_dir)
        self.passes = threading.Semaphore(0)

    def empty_trash(self, *, may_have_processes: Callable[[Binding | PodRef], bool]) -> dict[str, StorageFailed]:
        self.passes.release()
        return {"old.00112233": StorageFailed(action="remove", path="/trash/old", error=OSError(5, "I/O error"))}


def housekeeping(node: DraTree, trash: StuckTrash | None = None) -> Housekeeping:
    return Housekeeping(
        trash=trash or node.tree,
        ledger=node.ledger,
        claims=node.claims,
        may_have_processes=node.holders.may_have_processes,
        driver_limits=node.holders.driver_limits,
    )


def cdi_file(node: DraTree) -> Path:
    return node.cdi_dir / "k8s.manager.nvidia.com-claim_shared.vgpu.json"


def test_background_job_requested_while_it_runs_runs_once_more() -> None:
    begun, goes_on, runs = threading.Semaphore(0), threading.Event(), []

    def work() -> None:
        runs.append(1)
        begun.release()
        assert goes_on.wait(PATIENCE_S)

    errand = BackgroundJob("test", work)
    errand.ask()
    assert begun.acquire(timeout=PATIENCE_S)
    for _ in range(100):
        errand.ask()
    goes_on.set()
    assert begun.acquire(timeout=PATIENCE_S)
    errand._executor.shutdown()  # runs whatever else is queued

    assert len(runs) == 2


def test_failed_background_job_is_reported_and_can_be_requested_again() -> None:
    done = threading.Semaphore(0)

    def work() -> None:
        done.release()
        raise RuntimeError("unforeseen")

    errand = BackgroundJob("test", work)
    with capture_logs() as lines:
        errand.ask()
        assert done.acquire(timeout=PATIENCE_S)
        errand.ask()
        assert done.acquire(timeout=PATIENCE_S)

    assert lines[0] == {"event": "background task failed", "errand": "test", "exc_info": True, "log_level": "error"}


def test_trash_that_cannot_be_emptied_is_logged_once(node: DraTree) -> None:
    trash = StuckTrash(node)
    upkeep = housekeeping(node, trash)

    with capture_logs() as lines:
        for _ in range(4):
            upkeep.empty_trash_soon()
            assert trash.passes.acquire(timeout=PATIENCE_S)

    said = {"entry": "old.00112233", "reason": "cannot remove /trash/old: EIO (I/O error)", "log_level": "error"}
    assert [line for line in lines if line["event"] != "cannot empty trash directory"] == []
    assert [{k: v for k, v in line.items() if k != "event"} for line in lines] == [said]


async def test_lost_cdi_file_comes_back_without_a_call(node: DraTree) -> None:
    node.claims.prepare(ALLOCATION, requested_at_s=1000.0)
    content = cdi_file(node).read_bytes()
    cdi_file(node).unlink()

    serving = asyncio.create_task(housekeeping(node).serve(every_s=0.001))
    async with asyncio.timeout(PATIENCE_S):
        while not cdi_file(node).exists():
            await asyncio.sleep(0.001)
    serving.cancel()

    assert cdi_file(node).read_bytes() == content


@pytest.mark.parametrize("faults", [1, 5])
async def test_cdi_file_that_cannot_be_restored_is_logged_once(node: DraTree, faults: int) -> None:
    node.claims.prepare(ALLOCATION, requested_at_s=1000.0)
    before = node.snapshot()
    (node.root / "driver/usr/lib64/libcuda.so.550.90.07").unlink()
    upkeep = housekeeping(node)

    with capture_logs() as lines:
        for _ in range(faults):
            upkeep._restore()

    assert [line["event"] for line in lines] == ["cannot restore claim files"]
    assert node.snapshot() == before


def _prepare_three_on_one_gpu(node: DraTree) -> list[ClaimUid]:
    uids = [ClaimUid(f"{number:08d}-8f0a-4f57-9d0e-6a6d1b2c7e10") for number in range(3)]
    small = replace(ALLOCATION.results[0], cores_percent=10, memory_bytes=1 << 30)
    for uid in uids:
        node.claims.prepare(
            replace(ALLOCATION, claim=replace(ALLOCATION.claim, uid=uid), results=(small,)), requested_at_s=1000.0
        )
    return uids


def test_idle_round_builds_one_spec_per_gpu_and_still_restores_every_record(
    node: DraTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    uids, upkeep, built = _prepare_three_on_one_gpu(node), housekeeping(node), []
    upkeep._restore()
    claim_spec = node.node.claim_spec
    monkeypatch.setattr(node.node, "claim_spec", lambda record, gpus: built.append(record.claim.uid) or claim_spec(record, gpus))

    for _ in uids:
        upkeep._restore()
    assert sorted(built) == uids

    for _ in uids:
        Path(node.agent.record(uids[1])).unlink()
        upkeep._restore()
        assert Path(node.agent.record(uids[1])).exists()


def test_changed_device_nodes_reach_all_shares_of_a_gpu_in_one_round(node: DraTree) -> None:
    _prepare_three_on_one_gpu(node)
    node.node.settings = replace(node.node.settings, share_capabilities=WHOLE_DRIVER)
    upkeep = housekeeping(node)
    upkeep._restore()

    (node.dev_root / "nvidia-modeset").touch()
    upkeep._restore()

    assert cdi_file(node).read_text().count('"path":"/dev/nvidia-modeset"') == 3
