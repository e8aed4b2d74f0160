"""Rejected registrations over the real socket, with their status and message."""

import asyncio
import os
from collections.abc import Mapping

import pytest
from grpclib.client import Channel
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_testkit.messages import Mentions
from vgpu_testkit.registry.dra_plugin import DraStandIn
from vgpu_testkit.registry.node import (
    RegistryNode,
    node_container,
    register,
)

pytestmark = pytest.mark.usefixtures("virtual_time")

ME = os.getpid()
CONTAINER = node_container(1)


@pytest.mark.parametrize(
    ("rejection", "status", "message"),
    [
        (
            GRPCError(Status.PERMISSION_DENIED, "claim is not prepared"),
            Status.PERMISSION_DENIED,
            "dra-plugin rejected the PID list: claim is not prepared",
        ),
        (
            GRPCError(Status.INVALID_ARGUMENT, "field pids"),
            Status.INTERNAL,
            "dra-plugin cannot record the PID list of 00000001-3333-4333-8333-333333333333/"
            "00000001-1111-4111-8111-111111111111_main: field pids",
        ),
        (
            GRPCError(Status.INTERNAL, "cannot write pids.config: ENOSPC"),
            Status.INTERNAL,
            "dra-plugin cannot record the PID list of 00000001-3333-4333-8333-333333333333/"
            "00000001-1111-4111-8111-111111111111_main: cannot write pids.config: ENOSPC",
        ),
    ],
)
@pytest.mark.usefixtures("registry")
async def test_permanent_rejection_by_dra_plugin_fails_the_call(
    node: RegistryNode, dra: DraStandIn, channel: Channel, rejection: GRPCError, status: Status, message: str
) -> None:
    node.runs(CONTAINER, [ME])
    node.bind(CONTAINER)
    dra.rejection = rejection

    with pytest.raises(GRPCError) as caught:
        await register(channel, CONTAINER)

    assert (caught.value.status, caught.value.message) == (status, message)


@pytest.mark.parametrize(
    ("said", "words"),
    [
        (
            {"pod_uid": "99999999-1111-4111-8111-111111111111"},
            f"the request specifies pod 99999999-1111-4111-8111-111111111111, but process {ME} is in pod {CONTAINER.pod_uid}",
        ),
        ({"container_name": "sidecar"}, f"the request specifies container sidecar, but process {ME} is in container main"),
        (
            {
                "pod_uid": "99999999-1111-4111-8111-111111111111",
                "container_name": "",
                "register_uuid": "55555555-5555-4555-8555-555555555555",
            },
            f"the request specifies pod 99999999-1111-4111-8111-111111111111, but process {ME} is in pod {CONTAINER.pod_uid}",
        ),
        (
            {"pod_uid": "", "container_name": "sidecar", "register_uuid": "55555555-5555-4555-8555-555555555555"},
            f"the request specifies container sidecar, but process {ME} is in container main",
        ),
    ],
    ids=["another pod", "another container", "another pod by uuid", "another container by uuid"],  # without the PID
)
@pytest.mark.usefixtures("registry")
async def test_caller_that_claims_another_identity_is_rejected_immediately(
    node: RegistryNode, dra: DraStandIn, channel: Channel, said: dict[str, str], words: str
) -> None:
    node.runs(CONTAINER, [ME])
    node.bind(CONTAINER)

    with pytest.raises(GRPCError) as caught:
        await register(channel, CONTAINER, said=said)

    assert (caught.value.status, caught.value.message) == (Status.PERMISSION_DENIED, words)
    assert (dra.binds, dra.requests) == ([], [])


@pytest.mark.parametrize(
    ("said", "message"),
    [
        (
            {"pod_uid": ""},
            "pod_uid is empty; expected a register_uuid, or both pod_uid and container_name",
        ),
        (
            {"container_name": ""},
            "container_name is empty; expected a register_uuid, or both pod_uid and container_name",
        ),
        (
            {"pod_uid": "../../etc"},
            Mentions("pod uid is '../../etc'", "UUID"),
        ),
        (
            {"container_name": "a/b\n"},
            Mentions("container name is 'a/b\\n'", "DNS label"),
        ),
        (
            {"register_uuid": "55555555-5555-4555-8555-55555555555F"},
            "register uuid of 36 characters; expected a lower-case UUID",
        ),
        (
            {"pod_uid": "x", "container_name": "", "register_uuid": "55555555-5555-4555-8555-555555555555"},
            Mentions("pod uid is 'x'", "UUID"),
        ),
    ],
)
@pytest.mark.usefixtures("registry", "dra")
async def test_a_malformed_request_is_an_invalid_argument(channel: Channel, said: dict[str, str], message: str) -> None:
    with pytest.raises(GRPCError) as caught:
        await register(channel, CONTAINER, said=said)

    assert (caught.value.status, caught.value.message) == (Status.INVALID_ARGUMENT, message)


@pytest.mark.usefixtures("registry", "dra")
async def test_a_process_of_the_host_is_rejected_immediately(node: RegistryNode, channel: Channel) -> None:
    node.process(ME, "/system.slice/sshd.service")
    node.bind(CONTAINER)

    with pytest.raises(GRPCError) as caught:
        await register(channel, CONTAINER)

    assert (caught.value.status, caught.value.message) == (
        Status.PERMISSION_DENIED,
        Mentions(f"process {ME}", "not in a container"),
    )


@pytest.mark.usefixtures("registry", "dra")
async def test_a_pid_that_now_belongs_to_another_process_is_rejected(node: RegistryNode, channel: Channel) -> None:
    node.runs(CONTAINER, [ME])

    async with asyncio.TaskGroup() as tasks:
        call = tasks.create_task(_rejection(channel))
        await node.until_held(1, reason="no partition is bound")
        node.process(ME, CONTAINER.cgroup, ticks=2000)
        node.bind(CONTAINER)

    assert call.result() == (Status.PERMISSION_DENIED, f"the calling process {ME} has exited")


@pytest.mark.usefixtures("registry", "dra")
async def test_caller_beside_thousands_of_younger_processes_is_not_rejected(node: RegistryNode, channel: Channel) -> None:
    node.process(ME, CONTAINER.cgroup)
    node.populate(CONTAINER.cgroup, [ME, *range(5000000, 5003000)])
    node.bind(CONTAINER)

    await register(channel, CONTAINER)

    assert node.recorded(CONTAINER) == (ME, *range(5002001, 5003000))


async def _rejection(channel: Channel, said: Mapping[str, str] | None = None) -> tuple[Status, str | None]:
    with pytest.raises(GRPCError) as caught:
        await register(channel, CONTAINER, said=said)
    return caught.value.status, caught.value.message
