"""The GPU for every test below this folder: this machine's, or a simulated one with VGPU_SIMULATED_GPU=1."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_hardware_check.machine import CannotCheck
from vgpu_testkit.gpu.card import Card, open_real, open_simulated
from vgpu_testkit.gpu.shares import open_share
from vgpu_testkit.library.container import REPOSITORY, Container


@pytest.fixture(scope="session")
def card(tmp_path_factory: pytest.TempPathFactory) -> Card:
    if os.geteuid() != 0:
        pytest.fail("the tests in tests/gpu create containers: run them as root", pytrace=False)
    if os.environ.get("VGPU_SIMULATED_GPU"):
        return open_simulated(tmp_path_factory.mktemp("card"), REPOSITORY / "build/native")
    try:
        return open_real()
    except CannotCheck as exc:
        pytest.fail(f"{exc}. Without a GPU, run `make test-gpu-simulated`", pytrace=False)


@pytest.fixture
def share(card: Card, tmp_path: Path) -> Iterator[Container]:
    """A container with 4,096 MiB of the GPU."""
    with open_share(card, tmp_path) as container:
        yield container
