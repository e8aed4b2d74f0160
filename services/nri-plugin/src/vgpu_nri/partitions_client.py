"""Calls to dra-plugin's Partitions service."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from google.protobuf.message import DecodeError, Message

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.grpc.status import PeerFailed
from vgpu_nri import hook_rules
from vgpu_nri.containers import Adjustment, Pod, Stage, SynchronizeReport, UnclaimedGpus, VgpuContainer
from vgpu_nri.protocol.session import Session
from vgpu_proto import partitions
from vgpu_state.container_abi import Mount
from vgpu_state.objects.unrequested import Verdict

_SERVICE = "/vgpu.partitions.v1.Partitions"
_STAGES = {
    Stage.STOPPED: partitions.ReleasePartitionRequest.STOPPED,
    Stage.REMOVED: partitions.ReleasePartitionRequest.REMOVED,
}
# Long, since dra-plugin reads files of hundreds of containers to compare them. No container waits for this call.
_SYNCHRONIZE_S = 10.0
_PART_BYTES = 8 << 20  # dra-plugin accepts messages of 16 MiB, and one container is at most 4 MiB
_RENEW_S = 1.0


class PartitionsClient:
    """The gRPC client. Each method raises dra-plugin's domain error, or NotReady if dra-plugin is unavailable or too slow."""

    def __init__(self, peer: PeerSocket) -> None:
        self._peer = peer

    async def ensure(
        self, container: VgpuContainer, *, session_id: int, deadline_s: float, runtime_name: str, runtime_version: str
    ) -> Adjustment:
        request = partitions.EnsurePartitionRequest(
            session=session_id, container=_encode(container), runtime_name=runtime_name, runtime_version=runtime_version
        )
        answer = await self._call("EnsurePartition", request, partitions.EnsurePartitionResponse, deadline_s=deadline_s)
        return Adjustment(
            mounts=tuple(
                Mount(destination=mount.destination, source=mount.source, type=mount.type, options=tuple(mount.options))
                for mount in answer.mounts
            ),
            env=tuple((variable.name, variable.value) for variable in answer.env),
            claim_uid=answer.claim_uid,
            partition=answer.partition,
            start_hook=answer.start_hook,
        )

    async def check_allocation(self, container: VgpuContainer, *, deadline_s: float) -> None:
        """Raises PreconditionFailed if the container has whole GPUs or MIG devices that its claim is no longer allocated."""
        request = partitions.CheckAllocationRequest(container=_encode(container))
        await self._call("CheckAllocation", request, partitions.CheckAllocationResponse, deadline_s=deadline_s)

    async def validate_devices(self, unclaimed: UnclaimedGpus, *, deadline_s: float) -> Verdict:
        """Returns whether the container has requested a GPU from a device plugin.

        If it has not, dra-plugin writes an Event on its pod, and may stop a container that is reported too late.
        """
        request = partitions.CheckVisibleDevicesRequest(
            runtime_id=unclaimed.runtime_id,
            pod=_encode_pod(unclaimed.pod),
            container=unclaimed.container,
            devices=unclaimed.devices,
            only_monitors=unclaimed.only_monitors,
            is_too_late=unclaimed.is_too_late,
        )
        answer = await self._call("CheckVisibleDevices", request, partitions.CheckVisibleDevicesResponse, deadline_s=deadline_s)
        if answer.are_allowed:
            return Verdict.ALLOWED
        return Verdict.KEPT if answer.are_kept else Verdict.DENIED

    async def record_start(
        self, container: VgpuContainer, *, unplaced_in: int | None, deadline_s: float, env: Iterable[tuple[str, str]]
    ) -> None:
        """Notifies dra-plugin that the container is starting. An error means that it must not start.

        `unplaced_in` is the session id if this process knows no partition of the container, else None. dra-plugin then gets the
        whole description of the container, to decide whether it may start. `env` is `HookTarget.limit_env`.
        """
        final_spec = _final_spec(container, env)
        request = partitions.RecordStartRequest(runtime_id=container.runtime_id, pid=container.pid, final_spec=final_spec)
        if unplaced_in is not None:
            request.session = unplaced_in
            request.container.CopyFrom(_encode(container))
        await self._call("RecordStart", request, partitions.RecordStartResponse, deadline_s=deadline_s)

    async def release(self, runtime_id: str, stage: Stage, *, deadline_s: float, start_error: str = "") -> None:
        request = partitions.ReleasePartitionRequest(runtime_id=runtime_id, stage=_STAGES[stage], start_error=start_error)
        await self._call("ReleasePartition", request, partitions.ReleasePartitionResponse, deadline_s=deadline_s)

    async def synchronize(self, containers: Collection[VgpuContainer], *, session_id: int) -> SynchronizeReport:
        """Sends the list of live containers, in several calls if it is long. Returns what dra-plugin found."""
        answer = partitions.SynchronizeResponse()
        for request in _parts(map(_encode, containers), session_id):
            answer = await self._call("Synchronize", request, partitions.SynchronizeResponse, deadline_s=_SYNCHRONIZE_S)
        return SynchronizeReport(
            unbound=tuple(answer.unbound_runtime_ids),
            drifted=tuple(answer.drifted_runtime_ids),
            released=tuple(answer.released_runtime_ids),
        )

    async def renew(self, session: Session) -> bool:
        """Renews the session with dra-plugin. Returns False if dra-plugin does not know it, and needs `synchronize`."""
        request = partitions.RenewSessionRequest(
            session=session.id,
            runtime_name=session.runtime_name,
            runtime_version=session.runtime_version,
            synchronized_since=session.synchronized_since,
        )
        answer = await self._call("RenewSession", request, partitions.RenewSessionResponse, deadline_s=_RENEW_S)
        return answer.is_known

    async def until_gone(self, *, within_s: float) -> None:
        """Returns when dra-plugin exits, or after `within_s` seconds."""
        await self._peer.until_gone(within_s=within_s)

    async def _call[MessageT: Message](
        self, method: str, request: Message, kind: type[MessageT], *, deadline_s: float
    ) -> MessageT:
        try:
            return await self._peer.call(f"{_SERVICE}/{method}", request, kind, deadline_s=deadline_s)
        except DecodeError as exc:
            raise PeerFailed(f"cannot decode dra-plugin's response to {method}") from exc


def warm_up() -> None:
    """Uses the codecs once, since their first use is slow."""
    container = VgpuContainer(
        runtime_id="0" * 64, name="warm", pod=Pod(), grants=(("k", "v"),), mounts=(Mount(destination="/", source="/"),)
    )
    partitions.EnsurePartitionRequest(session=1, container=_encode(container)).SerializeToString()
    partitions.EnsurePartitionResponse.FromString(b"")


def _parts(containers: Iterable[partitions.Container], session_id: int) -> Iterator[partitions.SynchronizeRequest]:
    """Splits the containers into requests of limited size. Yields at least one."""
    request, size_bytes, sent = partitions.SynchronizeRequest(session=session_id), 0, 0
    for container in containers:
        if size_bytes >= _PART_BYTES:
            request.more = True
            yield request
            sent += len(request.containers)
            request, size_bytes = partitions.SynchronizeRequest(session=session_id, sent_before=sent), 0
        request.containers.append(container)
        size_bytes += container.ByteSize()
    yield request


def _final_spec(container: VgpuContainer, env: Iterable[tuple[str, str]]) -> partitions.FinalSpec:
    message = partitions.FinalSpec(container=_encode(replace(container, mounts=())))
    for name, value in env:
        message.env.add(name=name, value=value)
    for rule in container.device_rules:
        if rule.is_allowed and rule.type != "b" and rule.major is not None:
            message.allowed.add(major=rule.major, minor=-1 if rule.minor is None else rule.minor)
    return message


def _encode_pod(pod: Pod) -> partitions.Pod:
    return partitions.Pod(uid=pod.uid, namespace=pod.namespace, name=pod.name, runtime_handler=pod.runtime_handler)


def _encode(container: VgpuContainer) -> partitions.Container:
    message = partitions.Container(
        runtime_id=container.runtime_id,
        name=container.name,
        pod=_encode_pod(container.pod),
        allows_all_devices=hook_rules.allows_all_devices(container.device_rules),
        cgroup_path=container.cgroup_path,
        pid=container.pid,
    )
    for key, value in container.grants:
        message.grants.add(key=key, value=value)
    for mount in container.mounts:
        message.mounts.add(destination=mount.destination, source=mount.source, type=mount.type, options=mount.options)
    for device in container.devices:
        message.devices.add(path=device.path, type=device.type, major=device.major, minor=device.minor)
    return message
