"""Fake nodes that use the native programs, and programs that run on them."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_testkit.node.mapped_share import MappedShare
from vgpu_testkit.node.nvml_scenario import Program


@pytest.fixture
def start() -> Iterator[Callable[[Node, str], Program]]:
    programs: list[Program] = []

    def begin(node: Node, scenario: str) -> Program:
        programs.append(Program(node, scenario))
        return programs[-1]

    yield begin
    for program in programs:
        program.end()


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path / "node", native=native)


@pytest.fixture
def t4(tmp_path: Path, native: Path) -> Node:
    """A node with one idle GPU of 15000 MiB."""
    node = build_node(tmp_path / "node", fixture="t4x1", native=native)
    node.update_nvml(lambda state: state["gpus"][0].update(memory_mib=15360, reserved_mib=360, used_mib=0))
    return node


@pytest.fixture
def share(t4: Node, native: Path) -> MappedShare:
    """4 GiB of that GPU, under the built-in library."""
    share = MappedShare(t4, native)
    share.set_limits()
    return share
