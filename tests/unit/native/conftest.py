"""Fake nodes that use the native programs, and programs that run on them."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node, build_node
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


@pytest.fixture(scope="session")
def manager_dir(tmp_path_factory: pytest.TempPathFactory, native: Path) -> Path:
    """A folder with the content of a container's /etc/vgpu-manager, and a library that is built to read it there."""
    directory = tmp_path_factory.mktemp("manager")
    source = Path(__file__).parents[3] / "simulator/src/vgpu_simulator/native"
    library = directory / "driver/libvgpu-control.so"
    subprocess.run(
        ["make", "-s", "-C", source, f"OUT={library.parent}", f"MANAGER_DIR={directory}", str(library)],
        check=True,
    )
    (directory / "registry").mkdir()
    (directory / "registry/device-client").symlink_to(native / "device-client")
    (directory / "config").mkdir()
    return directory
