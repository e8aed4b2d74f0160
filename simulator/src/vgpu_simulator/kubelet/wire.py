"""The gRPC calls of the stand-in kubelet.

Only this module and `pod_resources` see protobuf messages or gRPC errors.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from typing import Any, Final

from grpclib.const import Status
from grpclib.exceptions import GRPCError, ProtocolError, StreamTerminatedError

from vgpu_daemon.grpc.isolated import run_isolated
from vgpu_proto import dra_health_v1, dra_health_v1alpha1, dra_v1, dra_v1beta1, pluginregistration
from vgpu_simulator.kubelet.connection import KubeletChannel, processed
from vgpu_simulator.kubelet.rules import V1, V1BETA1, PrepareAnswer
from vgpu_simulator.kubelet.values import CallFailed, Claim, Device, HealthReport, Offer, Timings

_HEALTH: Final[dict[int, str]] = {1: "HEALTHY", 2: "UNHEALTHY"}
_API: Final = {V1: dra_v1, V1BETA1: dra_v1beta1}
_HEALTH_API: Final[dict[str, Any]] = {"v1": dra_health_v1, "v1alpha1": dra_health_v1alpha1}  # Any: modules of the same names


@asynccontextmanager
async def dialled(path: str, timings: Timings) -> AsyncIterator[KubeletChannel]:
    """A short-lived ready channel; dialling repeats within the dial deadline, as grpc-go's blocking dial does.

    Raises:
        CallFailed: nothing answered in time.
    """
    channel = KubeletChannel(path)
    try:
        with _as_grpc_go("dial"):
            async with asyncio.timeout(timings.dial_s):
                while not channel.is_ready:
                    try:
                        await channel.connect()
                    except OSError:
                        await asyncio.sleep(timings.reconnect_s)
        yield channel
    finally:
        await channel.aclose()


async def get_info(channel: KubeletChannel, *, socket: str, timeout_s: float) -> Offer:
    """What the plugin says of itself.

    Raises:
        CallFailed: no answer in time, or an error.
    """
    stub = pluginregistration.RegistrationStub(channel)
    with _as_grpc_go("GetInfo"):
        info = await run_isolated(stub.get_info(pluginregistration.InfoRequest(), timeout=timeout_s))
    return Offer(
        plugin_type=info.type,
        name=info.name,
        endpoint=info.endpoint or socket,
        supported_versions=tuple(info.supported_versions),
    )


async def notify(channel: KubeletChannel, *, error: str, timeout_s: float) -> None:
    """Tells the plugin the outcome: registered if `error` is empty.

    Raises:
        CallFailed: no answer in time, or an error.
    """
    stub = pluginregistration.RegistrationStub(channel)
    status = pluginregistration.RegistrationStatus(plugin_registered=not error, error=error)
    with _as_grpc_go("NotifyRegistrationStatus"):
        await run_isolated(stub.notify_registration_status(status, timeout=timeout_s))


async def node_prepare(
    channel: KubeletChannel, service: str, claims: Collection[Claim], *, timeout_s: float
) -> Mapping[str, PrepareAnswer]:
    """The response's entries by claim uid, not judged.

    Raises:
        CallFailed: no answer in time, or an error.
    """
    api = _API[service]
    request = api.NodePrepareResourcesRequest(
        claims=[api.Claim(namespace=claim.namespace, name=claim.name, uid=claim.uid) for claim in claims]
    )
    stub = api.DraPluginStub(channel)
    with _as_grpc_go("NodePrepareResources"):
        response = await processed(lambda: stub.node_prepare_resources(request, timeout=timeout_s))
    return {
        uid: PrepareAnswer(devices=tuple(_device(device) for device in entry.devices), error=entry.error)
        for uid, entry in response.claims.items()
    }


async def node_unprepare(
    channel: KubeletChannel, service: str, claims: Collection[Claim], *, timeout_s: float
) -> Mapping[str, str]:
    """The response's error per claim uid, empty for success, not judged.

    Raises:
        CallFailed: no answer in time, or an error.
    """
    api = _API[service]
    request = api.NodeUnprepareResourcesRequest(
        claims=[api.Claim(namespace=claim.namespace, name=claim.name, uid=claim.uid) for claim in claims]
    )
    stub = api.DraPluginStub(channel)
    with _as_grpc_go("NodeUnprepareResources"):
        response = await processed(lambda: stub.node_unprepare_resources(request, timeout=timeout_s))
    return {uid: entry.error for uid, entry in response.claims.items()}


async def watch_health(channel: KubeletChannel, package: str) -> AsyncGenerator[dict[tuple[str, str], HealthReport]]:
    """Each health report as it arrives, by (pool, device), not judged; ends with the stream.

    Raises:
        CallFailed: the stream ended with an error.
    """
    api = _HEALTH_API[package]
    replies = api.DraResourceHealthStub(channel).node_watch_resources(api.NodeWatchResourcesRequest())

    async def next_reply() -> dra_health_v1.NodeWatchResourcesResponse | dra_health_v1alpha1.NodeWatchResourcesResponse | None:
        return await anext(replies, None)

    with _as_grpc_go("NodeWatchResources"):
        while (reply := await run_isolated(next_reply())) is not None:
            yield {
                (entry.device.pool_name, entry.device.device_name): HealthReport(
                    word=_HEALTH.get(entry.health, "UNKNOWN"),
                    message=entry.message,
                    last_updated_s=entry.last_updated_time,
                    timeout_s=entry.health_check_timeout_seconds,
                )
                for entry in reply.devices
            }


@contextmanager
def _as_grpc_go(method: str) -> Iterator[None]:
    try:
        yield
    except GRPCError as exc:
        raise CallFailed(method, exc.status, exc.message or "") from exc
    except TimeoutError as exc:  # before OSError, whose subclass it is
        raise CallFailed(method, Status.DEADLINE_EXCEEDED, "context deadline exceeded") from exc
    except (StreamTerminatedError, OSError) as exc:
        raise CallFailed(method, Status.UNAVAILABLE, str(exc)) from exc
    except ProtocolError as exc:
        raise CallFailed(method, Status.INTERNAL, str(exc)) from exc


def _device(device: dra_v1.Device | dra_v1beta1.Device) -> Device:
    return Device(
        request_names=tuple(device.request_names),
        pool_name=device.pool_name,
        device_name=device.device_name,
        cdi_device_ids=tuple(device.cdi_device_ids),
        share_id=device.share_id if isinstance(device, dra_v1.Device) else None,
    )
