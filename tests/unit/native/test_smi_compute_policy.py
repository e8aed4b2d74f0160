"""`nvidia-smi compute-policy` on a simulated node. Options and exit statuses are from its help and its manual page."""

import signal
import subprocess
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_testkit.node.mig_driver import UNPRIVILEGED, MigDriver

GPU1 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001"


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path / "node", native=native)


def run(node: Node, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    env = {"LD_PRELOAD": str(node.nvml_library), **environment}
    return subprocess.run([node.smi, "compute-policy", *arguments], env=env, capture_output=True, text=True, check=False)


def changed(node: Node) -> dict[int, str]:
    driver = MigDriver(node)
    return {index: value for index, gpu in enumerate(driver.gpus) if (value := driver.time_slice(gpu)) != "Default"}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("-i", GPU1, "--set-timeslice", "1"), {1: "Short"}),
        (("--set-timeslice=2", f"--id=7,{GPU1}"), {1: "Medium", 7: "Medium"}),
        (("--set-timeslice=3",), dict.fromkeys(range(8), "Long")),
    ],
)
def test_a_time_slice_is_set_and_restored(node: Node, arguments: tuple[str, ...], expected: dict[int, str]) -> None:
    assert (run(node, *arguments).returncode, changed(node)) == (0, expected)
    assert (run(node, "--set-timeslice=0").returncode, changed(node)) == (0, {})


def test_the_list_shows_what_another_process_set(node: Node) -> None:
    run(node, "-i", "1", "--set-timeslice=3")

    assert run(node, "-l", "-i", "0,1").stdout.splitlines()[4::2] == [
        "|   0   Timeslice       Default       |",
        "|   1   Timeslice       Long          |",
    ]


@pytest.mark.parametrize(
    ("arguments", "status"),
    [
        ((), 2),
        (("--set-timeslice",), 2),
        (("--set-timeslice=",), 2),
        (("--set-timeslice=4",), 2),
        (("--set-timeslice=Long",), 2),
        (("--set-timeslice=1", "-l"), 2),
        (("--set-timeslice=1", "--idle"), 2),
        (("--set-timeslice=1", "-i", "0,8"), 6),
        (("--set-timeslice=1", "-i", ""), 6),
    ],
)
def test_bad_arguments_change_nothing(node: Node, arguments: tuple[str, ...], status: int) -> None:
    assert (run(node, *arguments).returncode, changed(node)) == (status, {})


def test_each_failure_has_its_documented_status(node: Node) -> None:
    def status(gpu: str, **environment: str) -> int:
        return run(node, "-i", gpu, "--set-timeslice=1", **environment).returncode

    node.partition_gpu(MigDriver(node).gpus[0])
    node.lose_gpu(GPU1)
    assert [status("0"), status("1"), status("2", **UNPRIVILEGED)] == [3, 15, 4]
    node.fail("compute-policy", 999)
    assert status("2") == 255
    node.heal()
    MigDriver(node).kill_caller_of("compute-policy")
    assert (status("2"), changed(node)) == (-signal.SIGKILL, {})
    node.unload_driver()
    assert status("2") == 9
