"""A fake node with 8 GPUs, whose driver has the stand-ins of vgpu_simulator/native/mps."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_gpus.mps.control_program import ControlProgram
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_simulator.node.folders import build_node
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.device.mps import MpsNode


@pytest.fixture
def mps(tmp_path_factory: pytest.TempPathFactory, short_dir: Path, native: Path) -> Iterator[MpsNode]:
    # Not in tmp_path, which may be under /dev/shm: the MPS process mounts over that.
    node = build_node(tmp_path_factory.mktemp("mps") / "node", native=native)
    mps = MpsNode(
        node=node,
        root=short_dir,
        program=ControlProgram(node.driver_root, answer_s=PATIENCE_S),
        library=NvmlLibrary(node.driver_root),
    )
    yield mps
    mps.clear()
