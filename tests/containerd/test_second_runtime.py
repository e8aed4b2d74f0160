"""A second containerd, such as Docker's, takes the NRI socket of the runtime that runs the node's pods."""

import tempfile
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from vgpu_daemon import sockets
from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.containerd.daemon import Containerd, find_containerds
from vgpu_simulator.node.manifests import GIB, Manifest
from vgpu_simulator.pods import Pod
from vgpu_testkit.containerd.vgpu_node import Slice, VgpuNode, until
from vgpu_testkit.host.tmpfs import mounted_tmpfs

_HALF = {5: Slice(memory_bytes=8 * GIB, cores_percent=50)}
_OUR_POD = "VGPU_RUNTIME_POD_UID"


@pytest.fixture
async def our_pod(node: VgpuNode) -> AsyncIterator[Pod]:
    """The pod in which nri-plugin believes to run, from its next start until the end of the test."""
    pod = await node.run_pod("vgpu-manager")
    node.stack.nri.environment[_OUR_POD] = pod.spec.uid
    yield pod
    del node.stack.nri.environment[_OUR_POD]
    await node.restart(node.stack.nri)


@pytest.fixture
def other(node: VgpuNode) -> Iterator[Containerd]:
    with tempfile.TemporaryDirectory(prefix="vgpu-ctd-other-") as root, mounted_tmpfs(Path(root)):
        process = Containerd(find_containerds()["2"], Path(root))
        process.nri_socket = node.containerd.nri_socket
        try:
            yield process
        finally:
            process.stop()


async def test_other_runtime_is_rejected_until_the_printed_remedy_and_a_running_share_keeps_working(
    node: VgpuNode, claim: Manifest, our_pod: Pod, other: Containerd
) -> None:
    nri, pod = node.stack.nri, await node.run_pod()
    running = await node.cri.run_container(pod, node.spec(claim))
    own_socket = sockets.identity(other.nri_socket)
    other.start()
    await until(lambda: not sockets.is_same(other.nri_socket, own_socket), "the other runtime has taken the socket")

    nri.stop()
    nri.start()
    await until(lambda: any(entry["event"] == "runtime rejected" for entry in nri.entries()), "nri-plugin has rejected it")

    status, reason = await nri.answer("/readyz")
    assert status == 503
    assert f"(PID {other.pid}) listens on {other.nri_socket}, but does not run this pod" in reason
    assert (await node.load_library(running)).exit_code == 0

    other.nri = False
    other.restart()
    node.containerd.restart()
    await node.settle()
    other.restart()  # The remedy lasts, whichever runtime starts last.
    await node.restart(nri)

    async with Cri(node.containerd.socket) as cri:
        await cri.stop(running, grace_s=0)
        started = await cri.run_container(pod, node.spec(claim, name="next"))
    assert await node.slices(started) == _HALF


async def test_update_from_an_instance_that_served_any_runtime_keeps_its_connection(
    node: VgpuNode, claim: Manifest, our_pod: Pod
) -> None:
    nri = node.stack.nri
    old_container = await node.cri.run_container(await node.run_pod("old-vgpu-manager"))
    session = (await nri.debug("session"))["session"]
    predecessor = nri.succeed()
    await nri.stands_by()
    await until(node.stack.has_heir, "the next one has the connection")

    predecessor.stop()
    await node.cri.stop(old_container, grace_s=0)

    record = nri.debug_socket.parent.parent / "nri-plugin.confirmed-session"
    await until(lambda: record.read_text() == str(session), "the runtime has identified itself")
    assert await node.slices(await node.cri.run_container(await node.run_pod(), node.spec(claim))) == _HALF
    assert (await nri.debug("session"))["session"] == session
