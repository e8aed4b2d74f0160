"""Another nri-plugin takes over while a container takes long to end. A plug-in that connects would have to wait for that end.

So would every container of the node, with containerd 2.
"""

import asyncio
import os
import signal
from collections.abc import AsyncIterator

import pytest

from vgpu_simulator.node.manifests import GIB, Manifest
from vgpu_testkit.containerd.vgpu_node import Slice, VgpuNode, until

_HALF = {5: Slice(memory_bytes=8 * GIB, cores_percent=50)}
_GRACE_S = 60


@pytest.fixture
async def stopping(node: VgpuNode) -> AsyncIterator[asyncio.Task[None]]:
    """A container without a share that has been told to end, and does not. The first process of a container ignores SIGTERM."""
    slow = await node.cri.run_container(await node.run_pod("slow"))
    task = asyncio.create_task(node.cri.stop(slow, grace_s=_GRACE_S))
    yield task
    os.kill((await node.cri.status(slow)).pid, signal.SIGKILL)
    await task


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
async def test_containers_start_at_once_after_an_nri_plugin_has_ended(
    node: VgpuNode, claim: Manifest, stopping: asyncio.Task[None], how: signal.Signals
) -> None:
    pod = await node.run_pod()
    other = await node.run_pod("other")
    before = await node.stack.nri.debug("session")
    predecessor = node.stack.nri.succeed()
    await node.stack.nri.stands_by()
    await until(node.stack.has_heir, "the next one has the connection")

    predecessor.end(how)
    with_share = await node.cri.run_container(pod, node.spec(claim))
    await node.cri.run_container(other)

    assert not stopping.done()
    assert await node.slices(with_share) == _HALF
    await node.settle()
    assert (await node.stack.nri.debug("session"))["session"] == before["session"]
    assert (await node.load_library(with_share)).exit_code == 0
