"""In a pod, nri-plugin serves only the runtime that runs that pod. All timers are the shipped ones."""

import asyncio
import os
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_daemon.keeper import DescriptorStore
from vgpu_nri import app
from vgpu_nri.config import Config, parse_config
from vgpu_proto import nri
from vgpu_testkit.nri import bench, messages, runtime_end

pytestmark = pytest.mark.usefixtures("virtual_time")

_OUR_POD = nri.PodSandbox(id="sandbox-9", name="vgpu-manager-x7k2p", uid="7c1d9e52-40aa-4b1f-8c3e-5f2a6b9d0e11")
_REJECTED = "another container runtime has taken the NRI socket"


@pytest.fixture
def in_pod(config: Config) -> Iterator[Config]:
    """The configuration in a pod. Each instance inherits the connection of the one before, through the supervisor's store."""
    sender, receiver = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
    with sender, receiver:
        yield replace(config, runtime_pod_uid=_OUR_POD.uid, descriptor_store=DescriptorStore(sender, receiver))


async def _attach_and_exit(config, runtime, pods):
    async with bench.running(config, app.Timing()):
        connection = await runtime.accept()
        await connection.attach(pods=pods)
        await bench.until_page(config, "/readyz", "ok\n")
    return connection


@pytest.mark.parametrize("pods", [[], [messages.pod()]], ids=["Docker's", "another cluster's"])
async def test_other_runtime_is_named_once_and_causes_no_restart(dra, runtime, in_pod, pods):
    answers = set()
    with capture_logs() as lines:
        async with bench.running(in_pod, app.Timing()):
            connection = await runtime.accept()
            for _ in range(10):  # three minutes
                await connection.attach(pods=pods)
                await connection.closed.wait()
                connection = await runtime.connections.get()
                answers |= {(await bench.page(in_pod, "/livez"), await bench.page(in_pod, "/readyz"))}
            metrics = await bench.page(in_pod, "/metrics")

    reason = (
        f"{_REJECTED}: containerd v2.1.9 (PID {os.getpid()}) listens on {in_pod.nri_socket}, but does not run this pod; disable "
        "NRI in that runtime (Docker's containerd reads /etc/containerd/config.toml), restart it, and then restart the node's "
        "runtime, see docs/operate/troubleshooting.md#another-runtime-has-the-nri-socket\n"
    )
    assert answers == {("ok\n", reason)}
    assert [line["event"] for line in lines if line["log_level"] in ("warning", "error")] == ["runtime rejected"]
    assert 'vgpu_nri_closes_total{reason="foreign_runtime"} 10.0' in metrics
    assert dra.calls == []


async def test_plugin_connects_as_soon_as_the_nodes_runtime_has_the_socket_again(virtual_time, dra, runtime, in_pod):
    async with bench.running(in_pod, app.Timing()):
        for _ in range(6):  # up to the longest pause
            await (await runtime.accept()).attach()
        await virtual_time.advance(1.1)

        async with runtime_end.listening(Path(in_pod.nri_socket)) as restarted:
            back_s = virtual_time.now_s
            await (await restarted.accept()).attach(pods=[_OUR_POD])
            await dra.wait_for("RenewSession")

            assert virtual_time.since(back_s) == 0.1
            assert await bench.page(in_pod, "/readyz") == "ok\n"


@pytest.mark.parametrize("with_our_pod", range(3))
async def test_our_pod_may_be_in_any_part_of_the_list(dra, runtime, in_pod, with_our_pod):
    async with bench.running(in_pod, app.Timing()):
        connection = await runtime.accept()
        await connection.accept_registration()
        for part in range(3):
            pod = _OUR_POD if part == with_our_pod else messages.pod()
            await connection.call("Synchronize", nri.SynchronizeRequest(pods=[pod], more=part < 2))
        await dra.wait_for("RenewSession")

        assert await bench.page(in_pod, "/readyz") == "ok\n"


async def test_runtime_is_served_although_the_confirmation_cannot_be_stored(dra, runtime, in_pod):
    in_pod.confirmed_session.mkdir()

    connection = await _attach_and_exit(in_pod, runtime, [_OUR_POD])

    assert not connection.closed.is_set()


def test_variable_that_older_manifests_may_set_for_all_services_enables_no_check():
    assert parse_config([], {"VGPU_POD_UID": "blue"}).runtime_pod_uid == ""


@pytest.mark.parametrize("next_uid", [_OUR_POD.uid, "of-the-next-pod", ""], ids=["spare", "update", "older manifest"])
async def test_checked_session_is_inherited_on_a_quiet_node(virtual_time, dra, runtime, in_pod, next_uid):
    connection = await _attach_and_exit(in_pod, runtime, [_OUR_POD])

    async with bench.running(replace(in_pod, runtime_pod_uid=next_uid), app.Timing()):
        await virtual_time.advance(60)

        assert runtime.connections.empty()
        assert (await connection.call("CreateContainer", messages.create())).code == 0


async def test_unchecked_session_is_kept_for_good_once_the_runtime_reports_the_old_pods_exit(virtual_time, dra, runtime, in_pod):
    connection = await _attach_and_exit(replace(in_pod, runtime_pod_uid=""), runtime, [])
    stopping = asyncio.create_task(connection.call("StopContainer", messages.stop()))

    for _ in range(2):
        async with bench.running(in_pod, app.Timing()):
            await virtual_time.advance(60)

            assert runtime.connections.empty()
            assert await bench.page(in_pod, "/readyz") == "ok\n"
    assert (await stopping).code == 0


@pytest.mark.parametrize(("pods", "answer"), [([], _REJECTED), ([_OUR_POD], "ok")], ids=["another runtime", "the node's"])
async def test_unchecked_session_without_a_call_is_replaced_by_a_checked_one(virtual_time, dra, runtime, in_pod, pods, answer):
    in_pod.confirmed_session.write_text("17")  # from before a rollback
    inherited = await _attach_and_exit(replace(in_pod, runtime_pod_uid=""), runtime, pods)

    async with bench.running(in_pod, app.Timing()):
        await (await runtime.connections.get()).attach(pods=pods)
        await virtual_time.advance(0.1)

        assert (round(virtual_time.now_s), inherited.closed.is_set()) == (30, True)
        assert (await bench.page(in_pod, "/readyz")).startswith(answer)
