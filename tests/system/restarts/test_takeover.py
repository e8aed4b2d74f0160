"""Two dra-plugins on one node, and the sockets by which kubelet finds the active one."""

import asyncio
import os
import signal
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_daemon import sockets
from vgpu_dra.kubelet.paths import socket_uid
from vgpu_simulator.kubelet.values import Accepted
from vgpu_simulator.node.manifests import Manifest, whole
from vgpu_simulator.polling import PATIENCE_S, until
from vgpu_testkit.dra.bench import DRIVER, Container, DraBench, half_a_gpu
from vgpu_testkit.faults import trees
from vgpu_testkit.zygote import timers
from vgpu_testkit.zygote.daemon import ForkedDaemon

CLAIM = half_a_gpu()
CONTAINER = Container()
ONE_POD = "11111111-54f1-4c86-9b57-2f1d2b8f4c11"
ANOTHER_POD = "22222222-54f1-4c86-9b57-2f1d2b8f4c11"
THIRD_POD = "33333333-54f1-4c86-9b57-2f1d2b8f4c11"


def _of_pod(dra: ForkedDaemon, pod_uid: str) -> ForkedDaemon:
    """A dra-plugin that was not started, of that pod."""
    return replace(dra, environment=dra.environment | {"VGPU_POD_UID": pod_uid}, process=None)


def _service(bench: DraBench, pod_uid: str) -> str:
    return str(bench.node.kubelet_dir / f"plugins/{DRIVER}/dra-{socket_uid(pod_uid)}.sock")


async def test_second_instance_is_ready_while_it_waits_and_takes_over_when_the_first_is_killed(bench: DraBench) -> None:
    CLAIM.write(bench.claims)
    await bench.start()
    devices = await bench.prepare(CLAIM)
    await bench.ensure(CLAIM, CONTAINER)
    before = trees.stamps(*bench.roots)
    first, second = bench.dra, replace(bench.dra, process=None)

    second.start()
    try:
        await second.stands_by()
        assert (await first.debug("state"))["phase"] == "serving"  # the debug socket is still the first one's
        assert await bench.prepare(CLAIM) == devices  # the first still serves kubelet
        assert trees.stamps(*bench.roots) == before
        first.kill()
        bench.dra = second
        await bench.until_phase("serving")
        await bench.serving()

        assert await bench.prepare(CLAIM) == devices
        await bench.ensure(CLAIM, CONTAINER)
        assert trees.stamps(*bench.roots) == before
    finally:
        first.kill()


@pytest.mark.parametrize("retires", [True, False], ids=["later", "stopped before"])
async def test_instance_of_another_pod_replaces_the_inherited_sockets_with_its_own(bench: DraBench, retires: bool) -> None:
    """Without the inherited ones, calls would fail for a second or two. Without its own, kubelet may count it as disconnected."""
    CLAIM.write(bench.claims)
    bench.dra.timers[timers.RETIRE_SOCKETS] = timers.NEVER_S
    first, second = _of_pod(bench.dra, ONE_POD), _of_pod(bench.dra, ANOTHER_POD)
    bench.dra = first
    await bench.start()
    devices = await bench.prepare(CLAIM)
    kubelet = bench.kubelet
    assert kubelet is not None

    second.start()
    try:
        await second.stands_by()
        assert kubelet.connected_endpoints(DRIVER) == (_service(bench, ONE_POD),)
        assert first.stop() == 0
        bench.dra = second
        await bench.serving()

        both = (_service(bench, ANOTHER_POD), _service(bench, ONE_POD))
        await kubelet.until(lambda: kubelet.connected_endpoints(DRIVER) == both)
        assert await bench.prepare(CLAIM) == devices
        if retires:
            await second.set_timers({timers.RETIRE_SOCKETS: 0})
            await kubelet.until(lambda: kubelet.connected_endpoints(DRIVER) == both[:1])
            assert await bench.prepare(CLAIM) == devices
        assert sum(isinstance(outcome, Accepted) for outcome in kubelet.registrations) == 2
        assert second.stop() == 0
        assert list(bench.node.kubelet_dir.glob("plugins*/**/*.sock")) == []
    finally:
        first.kill()


async def test_killed_instance_is_followed_at_once_and_kubelet_stays_registered(bench: DraBench) -> None:
    CLAIM.write(bench.claims)
    arguments = ["vgpu_dra", *bench.dra.arguments]
    bench.dra = replace(_of_pod(bench.dra, ONE_POD), module="vgpu_daemon.keeper", arguments=arguments)
    await bench.start()
    devices = await bench.prepare(CLAIM)
    kubelet = bench.kubelet
    assert kubelet is not None

    for _ in range(2):
        os.kill(bench.dra.kept_pid, signal.SIGKILL)
        assert await bench.prepare(CLAIM) == devices

    assert kubelet.connected_endpoints(DRIVER) == (_service(bench, ONE_POD),)
    assert len(kubelet.registrations) == 1


async def test_prepare_that_waits_for_an_unprepare_goes_on_in_the_next_instance(bench: DraBench) -> None:
    """kubelet's Unprepare comes when the first instance takes no calls any more."""
    leaving, coming = (
        Manifest(name=name, uid=f"{number:08d}-8f0a-4f57-9d0e-6a6d1b2c7e10", shares=(whole("gpu", "gpu-5"),))
        for number, name in enumerate(("leaving", "coming"))
    )
    leaving.write(bench.claims)
    bench.dra.timers[timers.PREPARE_HOLD] = timers.NEVER_S
    first, second = _of_pod(bench.dra, ONE_POD), _of_pod(bench.dra, ANOTHER_POD)
    bench.dra = first
    await bench.start()
    await bench.prepare(leaving)
    second.start()
    try:
        await second.stands_by()
        coming.write(bench.claims)
        preparing = await bench.begin_prepare(coming)
        assert not preparing.done()
        assert await asyncio.to_thread(first.stop) == 0
        bench.dra = second

        await bench.unprepare(leaving)

        assert [device.device_name for device in await preparing] == ["gpu-5"]
    finally:
        for dra in (first, second):
            dra.kill()


async def test_call_on_an_inherited_socket_finishes_although_a_third_pod_takes_over(bench: DraBench) -> None:
    """The third instance does not inherit that socket, so kubelet could not repeat the call."""
    leaving, coming = (
        Manifest(name=name, uid=f"{number:08d}-8f0a-4f57-9d0e-6a6d1b2c7e10", shares=(whole("gpu", "gpu-5"),))
        for number, name in enumerate(("leaving", "coming"))
    )
    leaving.write(bench.claims)
    bench.dra.timers |= dict.fromkeys((timers.PREPARE_HOLD, timers.RETIRE_SOCKETS, timers.DRAIN), timers.NEVER_S)
    bench.dra.timers[timers.HANDOVER_DRAIN] = 0
    first, second, third = (_of_pod(bench.dra, pod_uid) for pod_uid in (ONE_POD, ANOTHER_POD, THIRD_POD))
    bench.dra = first
    await bench.start()
    await bench.prepare(leaving)
    kubelet = bench.kubelet
    assert kubelet is not None
    second.start()
    try:
        await second.stands_by()
        coming.write(bench.claims)
        preparing = await bench.begin_prepare(coming)
        assert await asyncio.to_thread(first.stop) == 0
        bench.dra = second
        await kubelet.until(lambda: len(kubelet.connected_endpoints(DRIVER)) == 2)
        third.start()
        await third.stands_by()

        stopping = asyncio.create_task(asyncio.to_thread(second.stop))
        await until(lambda: _is_stopping(second))
        await bench.unprepare(leaving)

        assert [device.device_name for device in await preparing] == ["gpu-5"]
        assert await stopping == 0
    finally:
        for dra in (first, second, third):
            dra.kill()


@pytest.mark.parametrize("is_stalled", [False, True], ids=["slow kubelet", "stalled kubelet"])
async def test_own_socket_serves_until_kubelet_has_disconnected_from_the_inherited_one(bench: DraBench, is_stalled: bool) -> None:
    """If kubelet noticed the end of the newer connection first, it would call the inherited socket, which is gone."""
    CLAIM.write(bench.claims)
    bench.dra.timers[timers.RETIRE_SOCKETS] = timers.NEVER_S
    bench.dra.timers[timers.KUBELET_DISCONNECT] = 0.01 if is_stalled else timers.NEVER_S
    first, second, third = (_of_pod(bench.dra, pod_uid) for pod_uid in (ONE_POD, ANOTHER_POD, THIRD_POD))
    bench.dra = first
    await bench.start()
    kubelet = bench.kubelet
    assert kubelet is not None
    second.start()
    try:
        await second.stands_by()
        assert await asyncio.to_thread(first.stop) == 0
        bench.dra = second
        await kubelet.until(lambda: len(kubelet.connected_endpoints(DRIVER)) == 2)
        third.start()
        await third.stands_by()
        reader, writer = await asyncio.open_unix_connection(_service(bench, ONE_POD))
        with closing(writer):
            await reader.readexactly(1)  # the server has accepted the connection
            stopping = asyncio.create_task(asyncio.to_thread(second.stop))
            await reader.read()
            if is_stalled:
                await stopping
            else:
                await bench.prepare(CLAIM)
                await bench.unprepare(CLAIM)
                assert kubelet.connected_endpoints(DRIVER) == (_service(bench, ANOTHER_POD),)
                assert not stopping.done()

        assert await stopping == 0
        assert list(bench.node.kubelet_dir.glob(f"plugins*/**/*{ONE_POD}*")) == []
    finally:
        for dra in (first, second, third):
            dra.kill()


async def _is_stopping(dra: ForkedDaemon) -> bool:
    return any(entry["event"] == "stopping" for entry in dra.entries())


async def test_waiting_instance_that_is_stopped_last_leaves_no_socket(bench: DraBench) -> None:
    """As when the DaemonSet is deleted during an update: the first believes that the second goes on."""
    first, second = _of_pod(bench.dra, ONE_POD), _of_pod(bench.dra, ANOTHER_POD)
    bench.dra = first
    await bench.start()
    second.start()
    try:
        await second.stands_by()
        second.process.send_signal(signal.SIGSTOP)  # type: ignore[union-attr]
        assert first.stop() == 0
        second.process.send_signal(signal.SIGTERM)  # type: ignore[union-attr]
        second.process.send_signal(signal.SIGCONT)  # type: ignore[union-attr]
        assert second.process.wait(PATIENCE_S) == 0  # type: ignore[union-attr]

        assert list(bench.node.kubelet_dir.glob("plugins*/**/*.sock")) == []
    finally:
        for dra in (first, second):
            dra.kill()


async def test_sockets_of_a_killed_predecessor_are_removed_and_those_of_others_stay(bench: DraBench) -> None:
    """The sockets are those of an earlier pod, and those of a version that used only the plain names."""
    assert bench.kubelet is not None
    for pod_uid in (ONE_POD, ""):
        bench.dra = _of_pod(bench.dra, pod_uid)
        await bench.start()
        bench.dra.kill()
    foreign = ("dra-AAAAAAAAAAAAAAAAAAAAAA-reg.sock", "gpu.example.com-reg.sock")
    for name in foreign:
        sockets.publish(bench.node.kubelet_dir / "plugins_registry" / name, mode=0o600).close()
    (bench.node.kubelet_dir / "plugins" / DRIVER / "dra-x.sock").touch()

    bench.dra = _of_pod(bench.dra, ANOTHER_POD)
    await bench.start()

    current = await bench.kubelet.registered(DRIVER)
    registrations = {str(path) for path in bench.node.kubelet_dir.glob("plugins_registry/*")}
    assert {Path(path).name for path in registrations - {current.socket}} == set(foreign)
    assert current.socket in registrations
    assert sorted(path.name for path in bench.node.kubelet_dir.glob("plugins/*/*")) == [
        f"dra-{socket_uid(ANOTHER_POD)}.sock",
        "dra-x.sock",
        "next.sock",
    ]


async def test_waiting_instance_ends_at_once_on_sigterm(bench: DraBench) -> None:
    await bench.start()
    second = replace(bench.dra, process=None)
    second.start()
    await second.stands_by()

    assert second.stop() == 0
    assert bench.kubelet is not None
    assert len(bench.kubelet.connected_endpoints(DRIVER)) == 1


async def test_registration_is_recreated_when_its_socket_is_removed(bench: DraBench) -> None:
    CLAIM.write(bench.claims)
    await bench.start()
    assert bench.kubelet is not None
    seen = len(bench.kubelet.registrations)

    (bench.node.kubelet_dir / "plugins_registry/manager.nvidia.com-reg.sock").unlink()

    await bench.kubelet.until(lambda: any(isinstance(v, Accepted) for v in bench.kubelet.registrations[seen:]))  # type: ignore[union-attr]
    await bench.prepare(CLAIM)


async def test_service_socket_is_recreated_when_it_is_removed(bench: DraBench) -> None:
    CLAIM.write(bench.claims)
    await bench.start()
    assert bench.kubelet is not None
    socket = bench.node.kubelet_dir / "plugins/manager.nvidia.com/dra.sock"
    socket.unlink()

    await bench.kubelet.until(socket.exists)
    await bench.kubelet.until(lambda: bool(bench.kubelet and bench.kubelet.connected_endpoints(DRIVER)))
    await bench.prepare(CLAIM)


async def test_sigterm_takes_both_sockets_back_and_leaves_the_claims(bench: DraBench) -> None:
    CLAIM.write(bench.claims)
    await bench.start()
    await bench.prepare(CLAIM)
    before = trees.stamps(*bench.roots)

    assert bench.dra.stop() == 0

    assert list(bench.node.kubelet_dir.glob("plugins_registry/*")) == []
    assert list(bench.node.kubelet_dir.glob("plugins/*/*")) == []
    assert trees.stamps(*bench.roots) == before
