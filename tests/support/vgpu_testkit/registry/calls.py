"""A registration call made by the test's own process. registry takes it for the container in which the fake /proc shows it."""

import os
from pathlib import PurePath

from grpclib.exceptions import StreamTerminatedError

from vgpu_proto.registry import ContainerDeviceRequest, VDeviceRegistryStub
from vgpu_simulator.kubelet.connection import KubeletChannel
from vgpu_testkit.dra.calls import ConnectionBroke

_CALL_S = 20.0


async def register_in(directory: str, **words: str) -> None:
    """Calls `register` on the socket in a partition's directory, whose path may be too long for a socket's address."""
    descriptor = os.open(directory, os.O_PATH)
    try:
        await register(PurePath(f"/proc/self/fd/{descriptor}/socket.sock"), **words)
    finally:
        os.close(descriptor)


async def register(socket: PurePath, *, pod_uid: str = "", container: str = "", register_uuid: str = "") -> None:
    """Registers this process for a container, on a connection of its own, by names or by the UUID of its partition.

    Raises:
        GRPCError: registry rejected the call.
        ConnectionBroke: registry is unavailable, or disconnected.
    """
    channel = KubeletChannel(str(socket))  # like device-client, it finishes a call after a GOAWAY
    request = ContainerDeviceRequest(pod_uid=pod_uid, container_name=container, register_uuid=register_uuid)
    try:
        await VDeviceRegistryStub(channel).register_container_device(request, timeout=_CALL_S)
    except (OSError, StreamTerminatedError) as exc:
        raise ConnectionBroke(f"registry: {exc}") from exc
    finally:
        await channel.aclose()
