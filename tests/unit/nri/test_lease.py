"""What dra-plugin is told of a session: the live containers, that the session lives, and releases that it has missed."""

import asyncio
import contextlib

import pytest

from vgpu_nri import app
from vgpu_nri.config import Config
from vgpu_nri.lease import LeaseTiming
from vgpu_nri.protocol.ttrpc.envelope import Response
from vgpu_nri.runtime.reconnect import LinkTiming
from vgpu_proto import nri, partitions
from vgpu_state import errors
from vgpu_testkit.nri import bench, fake_partitions, messages
from vgpu_testkit.nri.fake_partitions import FakePartitions
from vgpu_testkit.nri.messages import ID
from vgpu_testkit.nri.runtime_end import PluginConnection, RuntimeEnd

pytestmark = pytest.mark.usefixtures("virtual_time")

_RUNNING = int(nri.CONTAINER_RUNNING)
_MORE = Response(payload=b"\x10\x01")


def _many(count: int, *, padding: int) -> list[nri.Container]:
    return [
        messages.container(f"{number:064x}", env=(messages.GRANT if number % 2 else "A=b", "X=" + "x" * padding), state=_RUNNING)
        for number in range(count)
    ]


async def test_whole_synchronize_reaches_dra_plugin_with_live_vgpu_containers_only(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None
) -> None:
    states = (nri.CONTAINER_CREATED, nri.CONTAINER_RUNNING, nri.CONTAINER_PAUSED, nri.CONTAINER_STOPPED, nri.CONTAINER_UNKNOWN)
    ours = [messages.container(f"{state:064x}", state=state, pid=100 + state) for state in states]
    connection = await runtime.accept()

    await connection.attach([*ours, messages.container("f" * 64, env=(), state=_RUNNING)], [messages.pod()])

    (request,) = await dra.wait_for("Synchronize")
    assert [container.runtime_id[-1] for container in request.containers] == ["1", "3", "2"]
    assert [container.pid for container in request.containers] == [101, 103, 102]
    assert request.containers[0].pod == partitions.Pod(
        uid=messages.POD_UID, namespace="team-a", name="train-0", runtime_handler="nvidia"
    )
    assert request.session > 0


async def test_parts_are_answered_with_more_and_reach_dra_plugin_as_one(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None
) -> None:
    connection = await runtime.accept()
    await connection.accept_registration()
    containers = _many(6, padding=1)

    first = await connection.call("Synchronize", nri.SynchronizeRequest(containers=containers[:4], more=True))
    empty = await connection.call("Synchronize", nri.SynchronizeRequest(more=True))
    last = await connection.call("Synchronize", nri.SynchronizeRequest(containers=containers[4:]))

    assert [first, empty, last] == [_MORE, _MORE, Response()]
    (request,) = await dra.wait_for("Synchronize")
    assert [int(container.runtime_id, 16) for container in request.containers] == [1, 3, 5]


async def test_synchronize_above_4_mib_as_one_message_is_taken_as_nri_0_6_sends_it(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None
) -> None:
    containers = _many(600, padding=10_000)
    assert nri.SynchronizeRequest(containers=containers).ByteSize() > 6_000_000
    connection = await runtime.accept()

    await connection.attach(containers)

    (request,) = await dra.wait_for("Synchronize")
    assert len(request.containers) == 300


async def test_volumes_that_kubelet_made_for_the_pod_are_not_passed_on(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None
) -> None:
    """A pod may have thousands of them. With all of them, 62 containers filled the largest message that dra-plugin takes."""
    containers = [messages.container(f"{number:064x}", state=_RUNNING, pid=100 + number) for number in range(62)]
    volumes = f"/var/lib/kubelet/pods/{messages.POD_UID}/volumes/kubernetes.io~empty-dir"
    for container in containers:
        container.mounts.extend(nri.Mount(destination=f"/data/{n}", source=f"{volumes}/{n}", type="bind") for n in range(2047))
    connection = await runtime.accept()

    await connection.attach(containers, [messages.pod()])
    created = messages.create()
    created.container.mounts.extend(containers[0].mounts[1:])
    await connection.call("CreateContainer", created)
    dra.forget()

    first, again = (await dra.wait_for("Synchronize", 2))[:2]
    assert {len(container.mounts) for container in first.containers} == {1}
    assert again.containers[-1].runtime_id == ID
    assert [mount.source for mount in again.containers[-1].mounts] == ["/srv/data"]


async def test_long_list_reaches_dra_plugin_in_parts(dra: FakePartitions, runtime: RuntimeEnd, plugin: None) -> None:
    containers = [messages.container(f"{number:064x}", state=_RUNNING, pid=100 + number) for number in range(70)]
    for container in containers:  # host paths: dra-plugin must see them
        container.mounts.extend(nri.Mount(destination="/data", source="/srv/" + "x" * 1000) for _ in range(250))
    connection = await runtime.accept()

    await connection.attach(containers, [messages.pod()])

    parts = (await dra.wait_for("Synchronize", 3))[:3]
    assert [(part.sent_before, len(part.containers), part.more) for part in parts] == [
        (0, 33, True),
        (33, 33, True),
        (66, 4, False),
    ]


async def test_synchronize_is_answered_while_dra_plugin_hangs(dra: FakePartitions, runtime: RuntimeEnd, plugin: None) -> None:
    dra.hung["Synchronize"] = asyncio.Event()
    connection = await runtime.accept()

    await connection.attach([messages.container(state=_RUNNING)])
    await dra.wait_for("Synchronize")

    assert (await connection.call("CreateContainer", messages.create("b" * 64))).code == 0


async def test_malformed_grant_in_synchronize_goes_to_dra_plugin_as_it_is(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None
) -> None:
    connection = await runtime.accept()

    await connection.attach([messages.container(env=("VGPU_GRANT_x=nonsense",), state=_RUNNING)])

    (request,) = await dra.wait_for("Synchronize")
    assert list(request.containers[0].grants) == [partitions.Grant(key="x", value="nonsense")]


async def test_synchronize_is_said_again_until_dra_plugin_takes_it(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None
) -> None:
    dra.faults["Synchronize"] = errors.NotReady("waiting for the writer lock")
    connection = await runtime.accept()
    await connection.attach([messages.container(state=_RUNNING)])
    await dra.wait_for("Synchronize", 3)

    del dra.faults["Synchronize"]

    await dra.wait_for("RenewSession")
    assert [len(request.containers) for request in dra.asked("Synchronize")][-1] == 1


async def test_lease_is_renewed_with_runtime_and_time_of_synchronize(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None
) -> None:
    connection = await runtime.accept()
    await connection.attach()

    first, second = (await dra.wait_for("RenewSession", 2))[:2]

    assert first == second
    assert (first.runtime_name, first.runtime_version) == ("containerd", "v2.1.9")
    assert first.session < first.synchronized_since


async def test_restarted_dra_plugin_gets_the_live_set_of_now(dra: FakePartitions, runtime: RuntimeEnd, plugin: None) -> None:
    connection = await runtime.accept()
    await connection.attach([messages.container("b" * 64, state=_RUNNING), messages.container("c" * 64, state=_RUNNING)])
    await dra.wait_for("RenewSession")
    await connection.call("CreateContainer", messages.create())
    await connection.call("StartContainer", messages.start(pid=4711))
    await connection.call("StopContainer", messages.stop("b" * 64))

    dra.forget()

    request = (await dra.wait_for("Synchronize", 2))[-1]
    assert {(container.runtime_id, container.pid) for container in request.containers} == {("c" * 64, 0), (ID, 4711)}


async def test_drift_is_counted_and_shown(dra: FakePartitions, runtime: RuntimeEnd, plugin: None, config: Config) -> None:
    dra.unbound, dra.drifted = (ID,), ("b" * 64,)
    connection = await runtime.accept()
    await connection.attach([messages.container(state=_RUNNING), messages.container("b" * 64, state=_RUNNING)])
    await dra.wait_for("RenewSession")

    metrics = await bench.page(config, "/metrics")

    assert 'vgpu_nri_synchronize_containers{kind="reported"} 2.0' in metrics
    assert 'vgpu_nri_synchronize_containers{kind="rebuilt"} 1.0' in metrics
    assert 'vgpu_nri_synchronize_faults_total{kind="unbound"} 1.0' in metrics
    assert 'vgpu_nri_synchronize_faults_total{kind="drifted"} 1.0' in metrics
    assert "vgpu_nri_session_up 1.0" in metrics


async def test_renewals_of_a_gone_session_end_with_it(dra: FakePartitions, runtime: RuntimeEnd, config: Config) -> None:
    timing = app.Timing(link=LinkTiming(first_retry_s=60), pace=LeaseTiming(renew_s=0.01))
    async with bench.running(config, timing):
        connection = await runtime.accept()
        await connection.attach()
        await dra.wait_for("RenewSession")
        connection.close()
        await bench.until_page(config, "/debug/session", '"state": "closed"')
        renewals = len(dra.asked("RenewSession"))

        await bench.until_page(config, "/readyz", "the session ended: the runtime closed the connection")

        assert len(dra.asked("RenewSession")) == renewals


async def test_next_dra_plugin_is_told_of_the_session_at_once(runtime: RuntimeEnd, config: Config) -> None:
    """Until then it prepares no claim."""
    timing = app.Timing(pace=LeaseTiming(renew_s=60, first_retry_s=0.01))
    first, second = FakePartitions(), FakePartitions()
    async with bench.running(config, timing):
        connection = await runtime.accept()
        async with fake_partitions.serving(first, config.partitions_socket):
            await connection.attach()
            await first.wait_for("RenewSession")
            await connection.call("CreateContainer", messages.create())  # the renewal has been answered by then

        async with fake_partitions.serving(second, config.partitions_socket):
            await second.wait_for("Synchronize")


async def test_release_for_an_unavailable_dra_plugin_is_delivered_when_it_returns(
    runtime: RuntimeEnd, config: Config, timing: app.Timing
) -> None:
    fake = FakePartitions()
    async with bench.running(config, timing):
        connection = await runtime.accept()
        async with fake_partitions.serving(fake, config.partitions_socket):
            await connection.attach()
            await connection.call("CreateContainer", messages.create())

        assert await connection.call("StopContainer", messages.stop()) == Response()
        assert await connection.call("RemoveContainer", messages.remove()) == Response()
        assert (await bench.debug(config, "session"))["undelivered_releases"] == {ID: "removed"}
        assert "vgpu_nri_undelivered_releases 1.0" in await bench.page(config, "/metrics")

        async with fake_partitions.serving(fake, config.partitions_socket):
            (request,) = await fake.wait_for("ReleasePartition")
            await bench.until_page(config, "/metrics", "vgpu_nri_undelivered_releases 0.0")

    assert request == partitions.ReleasePartitionRequest(runtime_id=ID, stage=partitions.ReleasePartitionRequest.REMOVED)


async def test_release_under_way_when_the_runtime_goes_is_delivered_in_the_next_session(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None
) -> None:
    connection = await runtime.accept()
    await connection.attach()
    await connection.call("CreateContainer", messages.create())
    dra.hung["ReleasePartition"] = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(_ignore_end(connection, messages.stop()))
        await dra.wait_for("ReleasePartition")
        connection.close()

    successor = await runtime.accept()
    dra.hung.pop("ReleasePartition").set()
    await successor.attach()

    assert (await dra.wait_for("ReleasePartition", 2))[-1].runtime_id == ID


async def _ignore_end(connection: PluginConnection, message: nri.StopContainerRequest) -> None:
    with contextlib.suppress(asyncio.CancelledError):
        await connection.call("StopContainer", message)
