"""`vgpu-demo --hardware` on a card of 8 GB that drives a desktop."""

from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_testkit.node.hardware_check import run, run_with_library, start
from vgpu_testkit.nvidia.desktop import graphics_process


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path, fixture="rtx2070x1", native=native)


def change_gpu(node: Node, **fields: object) -> None:
    node.update_nvml(lambda state: state["gpus"][0].update(fields))


def test_check_passes_beside_an_idle_desktop(node: Node, native: Path) -> None:
    """As with KDE, the compositor is also a compute process, and some memory belongs to no process."""
    change_gpu(node, used_mib=271)
    with graphics_process(node, native, mib=300) as shell, graphics_process(node, native, mib=504, also_computes=True):
        shell.use(mib=300, percent=3)
        outcome = run(node, gpu=None)

    assert (outcome.code, outcome.not_passed) == (0, {}), outcome.output
    assert outcome.message("idle") == "no other job uses the GPU; a desktop holds 1075 MiB"
    assert "kernel" in outcome.names


def test_limits_are_checked_in_the_memory_that_the_desktop_leaves(node: Node, native: Path) -> None:
    with graphics_process(node, native, mib=4000):
        outcome = run_with_library(node, native, gpu=None)

    assert (outcome.code, outcome.not_passed) == (0, {"runtime": "skip", "compute-shared": "skip"}), outcome.output
    assert outcome.message("resize").endswith("from 1024 MiB to 2048 MiB to 1024 MiB")


def test_library_is_not_blamed_if_the_desktop_leaves_too_little(node: Node, native: Path) -> None:
    change_gpu(node, memory_mib=4096)
    with graphics_process(node, native, mib=2026):
        outcome = run_with_library(node, native, gpu=None)

    assert outcome.not_passed == {}, outcome.output
    assert "because they need 2560 MiB, and only 1664 MiB are free" in " ".join(outcome.report["not_tested"])
    assert outcome.last_line.endswith("No limit was tested.")


@pytest.mark.parametrize(
    ("mib", "also_computes", "shown"),
    [(640, True, "816 MiB, 0 % utilization, 1 visible process"), (5000, False, "5176 MiB, 0 % utilization, 0 visible processes")],
    ids=["job that also renders", "paused game"],
)
def test_desktop_does_not_hide_a_job(node: Node, native: Path, mib: int, also_computes: bool, shown: str) -> None:
    with graphics_process(node, native, mib=176), graphics_process(node, native, mib=mib, also_computes=also_computes):
        outcome = run(node, gpu=None)

    assert (outcome.code, outcome.message("idle")) == (3, f"another job uses the GPU: {shown} besides the desktop")


def test_remote_desktop_alone_is_accepted_only_while_it_is_idle(node: Node, native: Path) -> None:
    with graphics_process(node, native, mib=260, also_computes=True) as remote_desktop:
        idle = run(node, gpu=None).message("idle")
        remote_desktop.use(mib=260, percent=40)
        busy = run(node, gpu=None)

    assert idle == "no other job uses the GPU; a desktop holds 260 MiB"
    assert busy.message("idle") == "another job uses the GPU: 260 MiB, 40 % utilization, 0 visible processes besides the desktop"
    assert (busy.code, busy.names[-1]) == (3, "idle")


def test_graphics_program_that_starts_during_the_check_stops_the_load(node: Node, native: Path) -> None:
    """The library would count its memory as the probe's."""
    node.hang("cuMemAllocManaged")

    with graphics_process(node, native, mib=176), start(node, gpu=None, has_limits=True) as running:
        running.read_until("PASS  route-pitch")
        with graphics_process(node, native, mib=300):
            outcome = running.finish()

    assert (outcome.code, outcome.not_passed) == (3, {"idle": "warn"})
