"""The container of the self-test's probe."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import build_node
from vgpu_testkit.node.probe_container import ProbeContainer


@pytest.fixture
def container(tmp_path: Path, native: Path) -> ProbeContainer:
    """On an idle T4 with 15000 MiB."""
    node = build_node(tmp_path / "node", fixture="t4x1", native=native)
    node.update_nvml(lambda state: state["gpus"][0].update(reserved_mib=360))
    return ProbeContainer(node=node, native=native)


@pytest.fixture
def mps(container: ProbeContainer, short_dir: Path, native: Path) -> Iterator[dict[str, str]]:
    """The environment of a client of a running MPS daemon."""
    pipes = {"CUDA_MPS_PIPE_DIRECTORY": str(short_dir)}
    control, env = native / "nvidia-cuda-mps-control", {**pipes, "CUDA_MPS_LOG_DIRECTORY": str(short_dir), "PATH": str(native)}
    env["LD_LIBRARY_PATH"] = str(container.node.nvml_library.parent)
    subprocess.run([control, "-d"], env=env, check=True)
    yield pipes
    subprocess.run([control], input=b"quit\n", env=env, check=True)
