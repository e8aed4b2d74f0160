"""Fake nodes that use the native programs, and programs that run on them."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_state.files.vgpu_config import Limits, Slot, encode_limits
from vgpu_testkit.node.cuda_scenario import run_cuda
from vgpu_testkit.node.defects import write_library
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


@pytest.fixture
def t4(tmp_path: Path, native: Path) -> Node:
    """A node with one idle GPU of 15000 MiB."""
    node = build_node(tmp_path / "node", fixture="t4x1", native=native)
    node.update_nvml(lambda state: state["gpus"][0].update(memory_mib=15360, reserved_mib=360, used_mib=0))
    return node


@dataclass(frozen=True)
class Share:
    """A share of a node's only GPU, under the stand-in library and in virtual time."""

    node: Node
    manager_dir: Path
    native: Path

    def set_limits(self, *, mode: int = 0, **changes: int) -> None:
        """4 GiB and all cores, unless changed. In `mode` 0, all of the GPU's processes count as the container's."""
        uuid = json.loads(self.node.nvml_state.read_text())["gpus"][0]["uuid"]
        slot = {"memory_bytes": 4 << 30, "real_memory_bytes": 4 << 30, "cores_percent": 100, "ceiling_percent": 100} | changes
        limits = Limits(
            pod_uid="uid",
            pod_name="train",
            pod_namespace="default",
            container_name="main",
            driver_version="550.90.07",
            cuda_version=(12, 4),
            compatibility_mode=mode,
            slots={0: Slot(uuid=uuid, **slot)},
        )
        (self.manager_dir / "config/vgpu.config").write_bytes(encode_limits(limits))

    def run(self, scenario: str, *defects: str, **environment: str) -> Any:
        library = self.node.root / "libvgpu-control.so"
        write_library(self.manager_dir / "driver", library, *defects)
        return run_cuda(self.node, scenario, LD_PRELOAD=f"{library} {self.native}/libvirtual_time.so", **environment)


@pytest.fixture
def share(t4: Node, manager_dir: Path, native: Path) -> Share:
    share = Share(t4, manager_dir, native)
    share.set_limits()
    return share
