"""Calls dra-plugin's two private sockets as nri-plugin and registry do, and raises each rejection as a plain gRPC error."""

from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any

from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.exceptions import StreamTerminatedError

from vgpu_proto import partitions, registrations
from vgpu_simulator.polling import PATIENCE_S
from vgpu_state import container_abi

STOPPED = partitions.ReleasePartitionRequest.STOPPED
REMOVED = partitions.ReleasePartitionRequest.REMOVED

EARLY_SESSION = 2
"""An NRI session that calls before its Synchronize, so that dra-plugin does not know its containers."""


class ConnectionBroke(Exception):
    """Raised when dra-plugin is unavailable, or disconnects during the call."""


class Raw:
    """Bytes that `call` sends as a message, whatever they are."""

    def __init__(self, raw: bytes = b"") -> None:
        self._raw = raw

    def __bytes__(self) -> bytes:
        return self._raw

    SerializeToString = __bytes__


def final_spec(container: partitions.Container) -> partitions.FinalSpec:
    """What nri-plugin reports at the start of a container that no other NRI plugin has changed."""
    env = (("NVIDIA_VISIBLE_DEVICES", "void"), *container_abi.CONTROL_ENV)
    spec = partitions.FinalSpec(container=container, env=[partitions.EnvVar(name=name, value=value) for name, value in env])
    spec.container.ClearField("mounts")
    return spec


class DraCalls:
    """A client that reconnects for every call, so that it reaches the process that serves the path now.

    All raise GRPCError for a rejection and ConnectionBroke when there is no answer.
    """

    def __init__(self, run_dir: Path) -> None:
        self._partitions = run_dir / "partitions/claims.sock"
        self._registrations = run_dir / "registrations/claims.sock"

    async def ensure(
        self, container: partitions.Container, *, session: int = EARLY_SESSION, runtime: tuple[str, str] = ("", "")
    ) -> partitions.EnsurePartitionResponse:
        name, version = runtime
        request = partitions.EnsurePartitionRequest(
            session=session, container=container, runtime_name=name, runtime_version=version
        )
        return await self._partition_call("EnsurePartition", request, partitions.EnsurePartitionResponse)

    async def check_allocation(self, container: partitions.Container) -> None:
        request = partitions.CheckAllocationRequest(container=container)
        await self._partition_call("CheckAllocation", request, partitions.CheckAllocationResponse)

    async def record_start(self, runtime_id: str, pid: int, final_spec: partitions.FinalSpec) -> None:
        request = partitions.RecordStartRequest(runtime_id=runtime_id, pid=pid, final_spec=final_spec)
        await self._partition_call("RecordStart", request, partitions.RecordStartResponse)

    async def release(self, runtime_id: str, stage: Any, *, start_error: str = "") -> None:
        """Calls ReleasePartition. `stage` is a protobuf enum value, or an invalid number."""
        request = partitions.ReleasePartitionRequest(runtime_id=runtime_id, stage=stage, start_error=start_error)
        await self._partition_call("ReleasePartition", request, partitions.ReleasePartitionResponse)

    async def synchronize(self, containers: Collection[partitions.Container] = (), *, session: int) -> Any:
        request = partitions.SynchronizeRequest(session=session, containers=containers)
        return await self._partition_call("Synchronize", request, partitions.SynchronizeResponse)

    async def record_pids(self, claim_uid: str, partition: str, runtime_id: str, *, registering: Collection[int] = ()) -> bool:
        """Whether the list changed."""
        return (await self._record_pids(claim_uid, partition, runtime_id, registering)).changed

    async def register(self, claim_uid: str, partition: str, runtime_id: str, pid: int) -> bool:
        """Whether the process has to wait for memory."""
        return (await self._record_pids(claim_uid, partition, runtime_id, [pid])).lacks_memory

    async def _record_pids(
        self, claim_uid: str, partition: str, runtime_id: str, registering: Collection[int]
    ) -> registrations.RecordPidsResponse:
        request = record_pids_request(claim_uid, partition, runtime_id, registering)
        route = "/vgpu.registrations.v1.Registrations/RecordPids"
        return await call(self._registrations, route, request, registrations.RecordPidsResponse)

    async def bind_partition(
        self, register_uuid: str, *, runtime_id: str, pod_uid: str, pid: int, container: str = ""
    ) -> tuple[str, str]:
        """The claim and the partition that the container has registered for."""
        request = registrations.BindPartitionRequest(
            register_uuid=register_uuid, runtime_id=runtime_id, pod_uid=pod_uid, pid=pid, container_name=container
        )
        route = "/vgpu.registrations.v1.Registrations/BindPartition"
        answer = await call(self._registrations, route, request, registrations.BindPartitionResponse)
        return answer.claim_uid, answer.partition

    async def _partition_call[T](self, method: str, request: object, response: Callable[..., T]) -> T:
        return await call(self._partitions, f"/vgpu.partitions.v1.Partitions/{method}", request, response)


async def call[T](path: Path, route: str, request: object, response: Callable[..., T]) -> T:
    """A unary call on a connection of its own."""
    channel = Channel(path=str(path))
    try:
        method: UnaryUnaryMethod[Any, Any] = UnaryUnaryMethod(channel, route, type(request), response)  # type: ignore[arg-type]
        answer: T = await method(request, timeout=PATIENCE_S)
    except (OSError, StreamTerminatedError) as exc:
        raise ConnectionBroke(f"{route}: {exc}") from exc
    finally:
        channel.close()
    return answer


def record_pids_request(
    claim_uid: str, partition: str, runtime_id: str, programs: Collection[int]
) -> registrations.RecordPidsRequest:
    """Returns what registry sends when these CUDA programs register. tests/library/test_borrowers.py compares the two."""
    return registrations.RecordPidsRequest(
        claim_uid=claim_uid, partition=partition, runtime_id=runtime_id, registering_pids=list(programs)
    )
