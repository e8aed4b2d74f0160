"""A node with eight H100, of which the first two are in MIG mode, and a real gpu-setup."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_simulator.node.daemons import Daemon
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.node.mig_driver import MigDriver


@pytest.fixture
def driver(idle_bench: DraBench) -> MigDriver:
    driver = MigDriver(idle_bench.node)
    for gpu in driver.gpus[:2]:
        idle_bench.node.partition_gpu(gpu)
    return driver


@pytest.fixture
def setup(idle_bench: DraBench, driver: MigDriver, native: Path) -> Iterator[Daemon]:
    """gpu-setup, which the test starts. It polls only at its start, unless the test sets VGPU_USAGE_POLL."""
    daemon = gpu_setup.make_gpu_setup(idle_bench.node, proc_root=idle_bench.host.proc_root, native=native, poll_s=600)
    yield daemon
    daemon.kill()


@pytest.fixture
def client(idle_bench: DraBench, monkeypatch: pytest.MonkeyPatch) -> SetupClient:
    monkeypatch.setattr("vgpu_dra.claims.hardware.gpu_setup_client._DEADLINE_S", 60.0)
    return gpu_setup.client(idle_bench.node)
