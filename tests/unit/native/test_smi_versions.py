"""The simulated nvidia-smi holds the node's state, so each change replaces a file that a starting container may be mounting.

runc opens the source, mounts it, and rejects the container if the file was deleted in between.
"""

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_testkit.node.mig_driver import PRIVILEGED

Change = Callable[[Node, int], None]


def set_in_the_mock(node: Node, time_slice: int) -> None:
    environment = {"LD_PRELOAD": str(node.nvml_library), **PRIVILEGED}
    command = [node.smi, "compute-policy", "-i", "0", "--set-timeslice", str(time_slice)]
    subprocess.run(command, env=environment, capture_output=True, check=True)


def set_in_the_simulator(node: Node, time_slice: int) -> None:
    node.update_nvml(lambda state: state["gpus"][0].update(time_slice=time_slice))


def time_slice_in(program: bytes) -> int:
    return json.loads(program.rpartition(b"\0")[2])["gpus"][0]["time_slice"]


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path / "node", fixture="a30x1", native=native)


@pytest.mark.parametrize("change", [set_in_the_mock, set_in_the_simulator])
def test_an_opened_version_is_not_deleted_by_the_next_changes(node: Node, change: Change) -> None:
    change(node, 1)

    with node.smi.open("rb") as opened:
        change(node, 2)
        change(node, 3)

        assert Path(os.readlink(f"/proc/self/fd/{opened.fileno()}")).exists()
        assert (time_slice_in(opened.read()), time_slice_in(node.smi.read_bytes())) == (1, 3)


@pytest.mark.parametrize("change", [set_in_the_mock, set_in_the_simulator])
def test_only_64_earlier_versions_are_kept(node: Node, change: Change) -> None:
    for number in range(70):
        change(node, number % 4)

    assert len(list(node.smi.parent.glob(".nvidia-smi.[0-9]*"))) == 64
    assert time_slice_in(node.smi.read_bytes()) == 1
