"""Fixtures: a run directory, a stand-in runtime, a stand-in dra-plugin, and nri-plugin itself."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from vgpu_nri import app
from vgpu_nri.config import Config
from vgpu_nri.lease import LeaseTiming
from vgpu_nri.ledger.files import ContainerFiles
from vgpu_nri.ledger.ledger import Ledger
from vgpu_nri.runtime.reconnect import LinkTiming
from vgpu_testkit.nri import bench, fake_partitions, runtime_end
from vgpu_testkit.nri.fake_partitions import FakePartitions
from vgpu_testkit.nri.runtime_end import RuntimeEnd


@pytest.fixture
def config(tmp_path_factory: pytest.TempPathFactory) -> Config:
    run_dir = tmp_path_factory.mktemp("n")  # short: a socket address holds 107 bytes
    return Config(
        run_dir=run_dir, nri_socket=str(run_dir / "nri.sock"), runtime_pod_uid="", http_listen="", descriptor_store=None
    )


@pytest.fixture
def ledger(tmp_path: Path) -> Ledger:
    return Ledger(ContainerFiles(tmp_path))


@pytest.fixture
def timing() -> app.Timing:
    """All periods are a hundred times shorter than on a node, except for the watchdog's."""
    return app.Timing(
        link=LinkTiming(first_retry_s=0.02, longest_retry_s=0.05),
        pace=LeaseTiming(renew_s=0.02, first_retry_s=0.01, longest_retry_s=0.02, repeat_s=3.0),
    )


@pytest.fixture
async def runtime(config: Config) -> AsyncIterator[RuntimeEnd]:
    async with runtime_end.listening(Path(config.nri_socket)) as end:
        yield end


@pytest.fixture
async def dra(config: Config) -> AsyncIterator[FakePartitions]:
    fake = FakePartitions()
    async with fake_partitions.serving(fake, config.partitions_socket):
        yield fake


@pytest.fixture
async def plugin(runtime: RuntimeEnd, config: Config, timing: app.Timing) -> AsyncIterator[None]:
    async with bench.running(config, timing):
        yield
