"""The services of a node are replaced by those of the next pod, again and again, while claims and containers use them."""

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_dra.kubelet.paths import socket_uid
from vgpu_simulator.kubelet.values import CallFailed, KubeletRefusal
from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.pods import ContainerSpec, Pod, PodSpec
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.dra.bench import DRIVER, Container, DraBench, half_a_gpu
from vgpu_testkit.faults import trees
from vgpu_testkit.statemachine.light_node import LightNode
from vgpu_testkit.statemachine.light_runtime import LightContainer

_Rejections = list[CallFailed | KubeletRefusal]
_ROLLS = 8
_LASTING = half_a_gpu()
_CONTAINER = Container()
_PASSING = tuple(
    half_a_gpu(f"passing-{gpu}", device=f"vgpu-{gpu}", uid=f"{gpu:08d}-8f0a-4f57-9d0e-6a6d1b2c7e10") for gpu in range(4)
)


@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGKILL], ids=["terminated", "killed"])
async def test_no_claim_is_lost_and_kubelet_always_finds_the_driver_while_pods_succeed_each_other(
    bench: DraBench, end: signal.Signals
) -> None:
    """kubelet tries a pod again only ten seconds or more after a call that failed."""
    for manifest in (_LASTING, *_PASSING):
        manifest.write(bench.claims)
    bench.dra.environment["VGPU_POD_UID"] = _pod_uid(0)
    await bench.start()
    await bench.prepare(_LASTING)
    await bench.ensure(_LASTING, _CONTAINER)
    lasting = trees.stamps(bench.claim_dir(_LASTING))
    before = bench.picture()
    over, failed = asyncio.Event(), _Rejections()
    async with asyncio.TaskGroup() as group:
        group.create_task(_keep_nri_alive(bench, over))
        loads = [group.create_task(_come_and_go(bench, manifest, over, failed)) for manifest in _PASSING]
        try:
            for turn in range(1, _ROLLS + 1):
                await _roll(bench, _pod_uid(turn), end)
        finally:
            over.set()

    assert min(load.result() for load in loads) > 0
    # Only calls that a killed process was just answering.
    assert [str(error) for error in failed if end is signal.SIGTERM or not isinstance(error, CallFailed)] == []
    await bench.until_trash_is_empty()
    assert bench.picture() == before
    assert trees.stamps(bench.claim_dir(_LASTING)) == lasting
    await bench.ensure(_LASTING, _CONTAINER)
    left = [path.name for folder in ("plugins/*/*", "plugins_registry/*") for path in bench.node.kubelet_dir.glob(folder)]
    assert sorted(name for name in left if not name.endswith("-reg.sock")) == [
        *sorted(f"dra-{socket_uid(_pod_uid(turn))}.sock" for turn in (_ROLLS - 1, _ROLLS)),  # the inherited one stays a minute
        "next.sock",
    ]
    assert len(left) == 5
    assert sorted(path.name for path in bench.node.run_dir.glob("debug/*")) == ["dra.sock"]


async def test_a_running_container_registers_all_the_time_while_the_three_succeed_each_other(native: Path) -> None:
    async with LightNode(native) as node:
        _LASTING.write(node.claims)
        (device,) = await node.prepare(_LASTING)
        pod = Pod(id="a1" * 32, spec=PodSpec())
        running = await node.runtime.create(pod, ContainerSpec(cdi_devices=tuple(device.cdi_device_ids)))
        await node.runtime.start(running)
        node.runtime.run_process(running, os.getpid())
        config = Path(running.source_of("/etc/vgpu-manager/config"))
        limits = (config / "vgpu.config").read_bytes()
        over, answered = asyncio.Event(), asyncio.Event()
        async with asyncio.TaskGroup() as group:
            group.create_task(_register_until(over, answered, node, running))
            await _next_answer(answered)
            for number in range(1, 6):
                await node.roll(pod_uid=_pod_uid(number))
                await _next_answer(answered)  # or the next roll could end this registry before it has the sockets
            over.set()

        assert (config / "vgpu.config").read_bytes() == limits
        assert (config / "pids.config").read_text() == "".join(f"{pid}\n" for pid in sorted(running.pids))
        (held,) = await node.dra.debug("partitions")
        assert held["container_id"] == running.id
        # And the next one of the pod takes over, as on a node that was never updated.
        await node.runtime.end(running)
        following = await node.runtime.create(pod, replace(running.spec, attempt=1))
        await node.runtime.start(following)


async def _register_until(over: asyncio.Event, answered: asyncio.Event, node: LightNode, container: LightContainer) -> None:
    """Registers this process again and again, and sets `answered` each time. No call may fail."""
    while not over.is_set():
        await node.register(container, pod_uid=container.pod.spec.uid, container="main")
        answered.set()


async def _next_answer(answered: asyncio.Event) -> None:
    answered.clear()
    await asyncio.wait_for(answered.wait(), PATIENCE_S)


async def _roll(bench: DraBench, pod_uid: str, end: signal.Signals) -> None:
    kubelet = bench.kubelet
    assert kubelet is not None
    predecessor = bench.dra.succeed(VGPU_POD_UID=pod_uid)
    try:
        await bench.dra.stands_by()
    finally:
        await asyncio.to_thread(predecessor.end, end)
    await bench.serving()
    own = str(bench.node.kubelet_dir / f"plugins/{DRIVER}/dra-{socket_uid(pod_uid)}.sock")
    await kubelet.until(lambda: kubelet.connected_endpoints(DRIVER)[:1] == (own,))


async def _keep_nri_alive(bench: DraBench, over: asyncio.Event) -> None:
    """Does what nri-plugin does: each dra-plugin learns of it soon."""
    while not over.is_set():
        await bench.nri.live()
        await asyncio.sleep(0.1)


async def _come_and_go(bench: DraBench, manifest: Manifest, over: asyncio.Event, failed: _Rejections) -> int:
    """Prepares and unprepares a claim again and again. Returns the number of rounds."""
    first = await _persistently(lambda: bench.prepare(manifest), failed)
    turns = 0
    while not over.is_set():
        await _persistently(lambda: bench.unprepare(manifest), failed)
        devices = await _persistently(lambda: bench.prepare(manifest), failed)
        assert [device.device_name for device in devices] == [device.device_name for device in first]
        turns += 1
    await _persistently(lambda: bench.unprepare(manifest), failed)
    return turns


async def _persistently[T](ask: Callable[[], Awaitable[T]], failed: _Rejections) -> T:
    """The answer that kubelet gets in the end, after as many tries as it needs. `failed` gets the others."""
    while True:
        try:
            return await ask()
        except (CallFailed, KubeletRefusal) as rejection:
            failed.append(rejection)
            await asyncio.sleep(0.02)


def _pod_uid(number: int) -> str:
    return f"{number:08d}-54f1-4c86-9b57-2f1d2b8f4c11"
