"""Whether the node can enforce limits, while the library files and the driver change under a running process."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_daemon.workers import Workers
from vgpu_dra.partitions.limits_watch import LimitsWatch
from vgpu_gpus.process_view import ProcessView
from vgpu_state.container_abi import Library
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.messages import Mentions


@pytest.fixture
def node(tmp_path: Path) -> DraTree:
    return DraTree(root=tmp_path, library=Library.EXTERNAL)


async def test_library_that_comes_and_goes_is_noticed_without_a_restart(node: DraTree) -> None:
    changes: list[str | None] = []
    watch = LimitsWatch(node.node.check_limits, Workers(), on_change=lambda: changes.append(watch.fault))
    library, away = str(node.agent.library), f"{node.agent.library}.away"
    os.rename(library, away)

    await watch.poll()
    await watch.poll()
    os.rename(away, library)
    await watch.poll()
    await watch.poll()
    os.unlink(library)
    await watch.poll()

    fault = Mentions(f"GPU shares are unavailable: {library}", "missing", "components/library-set")
    assert changes == [fault, None, fault]


async def test_missing_library_is_awaited_for_five_minutes(node: DraTree) -> None:
    watch = LimitsWatch(node.node.check_limits, Workers(), on_change=lambda: None, clock=lambda: node.now_s)
    os.unlink(node.agent.library)
    await watch.poll()

    node.now_s += 299
    assert watch.awaits_library
    node.now_s += 1
    assert (watch.awaits_library, watch.fault) == (False, Mentions("is missing"))


async def test_invalid_library_is_not_awaited(node: DraTree) -> None:
    watch = LimitsWatch(node.node.check_limits, Workers(), on_change=lambda: None)
    os.truncate(node.agent.library, 0)

    await watch.poll()

    assert (watch.awaits_library, watch.fault) == (False, Mentions(str(node.agent.library)))


async def test_library_that_arrives_before_the_driver_is_no_longer_missing(node: DraTree) -> None:
    watch = LimitsWatch(node.node.check_limits, Workers(), on_change=lambda: None)
    node.inventory = None
    staged = f"{node.agent.library}.new"
    os.rename(node.agent.library, staged)
    await watch.poll()
    assert watch.fault == Mentions("is missing")

    os.rename(staged, node.agent.library)
    await watch.poll()

    assert watch.fault is None


async def test_node_that_publishes_no_shares_needs_no_library(node: DraTree) -> None:
    watch = LimitsWatch(node.node.check_limits, Workers(), on_change=lambda: None)
    node.node.settings = replace(node.node.settings, has_shares=False)
    os.unlink(node.agent.library)

    await watch.poll()

    assert watch.fault is None


async def test_driver_that_hides_the_memory_of_processes_is_a_fault(node: DraTree) -> None:
    watch = LimitsWatch(node.node.check_limits, Workers(), on_change=lambda: None)
    node.inventory = replace(node.inventory, process_view=ProcessView.NO_MEMORY)

    await watch.poll()

    assert watch.fault == (
        "GPU shares are unavailable: the open kernel modules of GPU driver 550.90.07 do not report memory usage inside a "
        "container, so memory limits cannot be enforced; install the open kernel modules of driver 570.148.08, 575.57.08, 580 or "
        "a later release of these branches, or the proprietary ones"
    )
