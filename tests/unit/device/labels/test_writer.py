"""The labels in node-feature-discovery's file and at the API server."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from kubernetes_asyncio import client
from structlog.testing import capture_logs

from vgpu_device.labels.node_labels import NodeLabels
from vgpu_device.labels.writer import FeaturesFile, LabelWriter, Target
from vgpu_kube.connection import KubeApi
from vgpu_simulator.polling import PATIENCE_S
from vgpu_state.errors import NotReady
from vgpu_state.ids import NodeName
from vgpu_testkit.api.server import ApiServer

pytestmark = pytest.mark.usefixtures("virtual_time")

LABELS = {"nvidia.com/gpu.product": "NVIDIA-L4", "nvidia.com/gpu.count": "1"}


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "gfd"


@pytest.fixture
def server() -> ApiServer:
    return ApiServer(node="node-a")


@pytest.fixture
async def api(server: ApiServer) -> AsyncIterator[KubeApi]:
    async with server.serve() as address:

        async def connect() -> Any:
            return client.ApiClient(client.Configuration(host=address))

        api = KubeApi(connect)
        yield api
        await api.close()


def test_the_file_has_a_line_for_each_label_and_is_world_readable(path: Path) -> None:
    assert asyncio.run(FeaturesFile(path, clock=lambda: 1700000000.5).ensure(LABELS))

    assert path.read_text() == ("nvidia.com/gpu.count=1\nnvidia.com/gpu.product=NVIDIA-L4\nnvidia.com/gfd.timestamp=1700000000\n")
    assert path.stat().st_mode & 0o777 == 0o644
    assert [entry.name for entry in path.parent.iterdir()] == ["gfd"]


def test_a_file_that_is_right_is_not_written_again(path: Path) -> None:
    times = iter((1.0, 2.0))
    file = FeaturesFile(path, clock=lambda: next(times))
    asyncio.run(file.ensure(LABELS))

    assert not asyncio.run(file.ensure(LABELS))

    assert path.read_text().endswith("nvidia.com/gfd.timestamp=1\n")


def test_a_write_that_ends_after_the_plugin_does_not_bring_the_file_back(path: Path) -> None:
    file = FeaturesFile(path)
    asyncio.run(file.ensure(LABELS))
    file.leave()

    asyncio.run(file.ensure(LABELS))

    assert not path.exists()


async def test_the_node_gets_our_labels_loses_our_old_ones_and_keeps_those_of_others(api: KubeApi, server: ApiServer) -> None:
    server.nodes.labels |= {"nvidia.com/gpu.present": "true", "nvidia.com/gpu.count": "8", "nvidia.com/mig-1g.5gb.count": "7"}
    node = NodeLabels(api, NodeName("node-a"))

    assert await node.ensure(LABELS)

    assert server.nodes.labels == {
        "kubernetes.io/hostname": "node-a",
        "nvidia.com/gpu.present": "true",
        "nvidia.com/gpu.count": "1",
        "nvidia.com/gpu.product": "NVIDIA-L4",
    }
    assert not await node.ensure(LABELS)
    assert server.count("patch node") == 1


def entries(directory: Path) -> list[str]:
    return [entry.name for entry in directory.iterdir()]


class Running:
    """A LabelWriter at work. `labels` is what it has to write, None while the GPUs are not known."""

    def __init__(self, target: Target, *, labels: Mapping[str, str] | None = LABELS) -> None:
        self.labels = labels
        self.plans = 0
        self.writer = LabelWriter(self._plan, target)
        self._task = asyncio.create_task(self.writer.serve())

    def _plan(self) -> Mapping[str, str]:
        self.plans += 1
        if self.labels is None:
            raise NotReady("the GPUs are not known yet")
        return self.labels

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while not condition():
                await asyncio.sleep(0.005)

    async def stop(self) -> None:
        self._task.cancel()
        with suppress(asyncio.CancelledError):
            await self._task


async def test_a_change_is_written_at_once_and_the_file_goes_with_the_plugin(path: Path) -> None:
    running = Running(FeaturesFile(path))
    await running.until(path.exists)

    running.labels = {"nvidia.com/gpu.count": "2"}
    running.writer.write_soon()
    await running.until(lambda: path.read_text().startswith("nvidia.com/gpu.count=2\n"))

    await running.stop()
    assert entries(path.parent) == []


async def test_labels_that_cannot_be_written_are_a_fault_until_they_can(path: Path) -> None:
    os.mkdir(path)
    with capture_logs() as logs:
        running = Running(FeaturesFile(path))
        await running.until(lambda: running.writer.fault is not None)
        assert running.writer.fault == f"cannot write the node labels: cannot write {path}: EISDIR (Is a directory)"

        os.rmdir(path)
        running.writer.write_soon()
        await running.until(path.exists)
        await running.until(lambda: running.writer.fault is None)
        await running.stop()

    assert [entry["event"] for entry in logs] == ["failed to write node labels", "node labels written"]


async def test_request_that_the_api_server_rejects_is_retried(api: KubeApi, server: ApiServer) -> None:
    server.fail_next("patch node", 403)
    running = Running(NodeLabels(api, NodeName("node-a")))
    await running.until(lambda: running.writer.fault is not None)
    assert running.writer.fault == (
        "cannot write the node labels: the API server rejected PATCH /api/v1/nodes/node-a: 403 an error that the test wanted"
    )

    await running.until(lambda: "nvidia.com/gpu.count" in server.nodes.labels)

    await running.stop()
    assert server.nodes.labels["nvidia.com/gpu.count"] == "1"


async def test_nothing_is_written_while_the_gpus_are_not_known(path: Path) -> None:
    running = Running(FeaturesFile(path), labels=None)
    await running.until(lambda: running.plans > 0)
    assert (entries(path.parent), running.writer.fault) == ([], None)

    running.labels = LABELS
    running.writer.write_soon()
    await running.until(path.exists)
    await running.stop()


async def test_labels_stay_during_an_update(tmp_path: Path) -> None:
    """The new instance begins before the old one ends."""
    old, new = FeaturesFile(tmp_path / "gfd"), FeaturesFile(tmp_path / "gfd")
    await old.ensure({"nvidia.com/gpu.count": "8"})
    await new.ensure({"nvidia.com/gpu.count": "8"})

    old.leave()

    assert "nvidia.com/gpu.count=8" in (tmp_path / "gfd").read_text()
    new.leave()
    assert not (tmp_path / "gfd").exists()
