"""A stand-in for dra-plugin in tests of registry: serves Registrations on the node's private socket."""

from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from typing import Any

from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_daemon import sockets
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra.partitions.policy import pid_list
from vgpu_proto.registrations import (
    BindPartitionRequest,
    BindPartitionResponse,
    RecordPidsRequest,
    RecordPidsResponse,
    RegistrationsBase,
)
from vgpu_state import ids
from vgpu_state.claims import Binding
from vgpu_state.errors import MalformedInput, PermissionRefused, PreconditionFailed, Superseded
from vgpu_state.files import bindings, pids
from vgpu_state.ids import ClaimUid, ContainerName, PartitionName, RuntimeId
from vgpu_state.reader import ClaimsReader, read_file
from vgpu_testkit.registry.node import NodeContainer, RegistryNode, write_whole


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedPartition:
    """A partition made at Prepare. `of` gives its directory and pod, `containers` the names of those that may hold it."""

    of: NodeContainer
    containers: frozenset[str]

    @property
    def sole_container(self) -> ContainerName:
        return ContainerName(next(iter(self.containers)) if len(self.containers) == 1 else "")


@dataclass(slots=True)
class DraStandIn(RegistrationsBase):
    """Records its requests. Writes bindings and PID lists, or fails with `rejection`. For the claims of `busy_with` it is
    unavailable. `own_pids` are the PIDs that processes have in their containers, by host PID: it lists them too.
    """

    node: RegistryNode
    requests: list[RecordPidsRequest] = field(default_factory=list)
    binds: list[BindPartitionRequest] = field(default_factory=list)
    prepared: dict[str, PreparedPartition] = field(default_factory=dict)
    rejection: GRPCError | None = None
    busy_with: Collection[ClaimUid] = ()
    lacks_memory: bool = False
    gpu_users: Collection[int] = ()
    own_pids: Mapping[int, int] = field(default_factory=dict)

    def prepare(self, container: NodeContainer, *, register_uuid: str, containers: Iterable[str] = ()) -> None:
        """Has made the container's partition at Prepare, for it or for several by name."""
        Path(self.node.layout.config(container.claim_uid, container.partition)).mkdir(parents=True)
        names = frozenset(containers) or frozenset({str(container.name)})
        self.prepared[register_uuid] = PreparedPartition(of=container, containers=names)

    async def record_pids(self, record_pids_request: RecordPidsRequest) -> RecordPidsResponse:
        self.requests.append(record_pids_request)
        request = record_pids_request
        if self.rejection is not None:
            raise self.rejection
        uid, name = ids.parse_claim_uid(request.claim_uid), ids.parse_partition_name(request.partition)
        if uid in self.busy_with:
            raise GRPCError(Status.UNAVAILABLE, "another operation on the claim is under way")
        holder = self._holder(uid, name)
        if holder is None or holder.runtime_id != ids.parse_runtime_id(request.runtime_id):
            raise Superseded(f"container {request.runtime_id} does not hold {uid}/{name}")
        listed = self._listed(holder, request)
        entries = sorted({*listed, *(self.own_pids[pid] for pid in listed if pid in self.own_pids)})
        changed = self._write(entries, self.node.layout.pids(uid, name))
        room = pid_list.max_processes(has_own_pids=bool(self.own_pids))
        response = RecordPidsResponse(changed=changed, max_processes=room, lacks_memory=self.lacks_memory)
        if not request.registering_pids:
            response.processes, response.pids = list(listed), entries
        return response

    async def bind_partition(self, bind_partition_request: BindPartitionRequest) -> BindPartitionResponse:
        self.binds.append(bind_partition_request)
        if self.rejection is not None:
            raise self.rejection
        request = bind_partition_request
        uuid, runtime_id = ids.parse_register_uuid(request.register_uuid), ids.parse_runtime_id(request.runtime_id)
        pod_uid = ids.parse_pod_uid(request.pod_uid)
        said = ids.parse_container_name(request.container_name) if request.container_name else ContainerName("")
        cgroup = self._cgroup(request.pid)
        if (partition := self.prepared.get(uuid)) is None:
            raise PermissionRefused("no claim of this node has a partition with it")
        if pod_uid != partition.of.pod_uid:
            raise PermissionRefused(f"it is of a claim of pod {partition.of.pod_uid}, not of pod {pod_uid}")
        if not cgroup.endswith(runtime_id):
            raise PermissionRefused(f"process {request.pid} is not in container {runtime_id}")
        if said and said not in partition.containers:
            raise PermissionRefused(f"its partition is not for container {said}")
        uid, name = partition.of.claim_uid, partition.of.partition
        holder = self._holder(uid, name)
        if holder is None or holder.runtime_id != runtime_id or not holder.is_started:
            if holder is not None and holder.runtime_id != runtime_id and self._runs(holder):
                raise PreconditionFailed(f"partition {name} of claim {uid} is held by {holder}, which still runs")
            self._bind(partition, cgroup=cgroup, runtime_id=runtime_id, container=said or partition.sole_container)
        return BindPartitionResponse(claim_uid=uid, partition=name)

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        """Answers on the private socket while the context lasts."""
        async with served(self.node, self):
            yield

    def _bind(self, partition: PreparedPartition, *, cgroup: str, runtime_id: RuntimeId, container: ContainerName) -> None:
        of = partition.of
        binding = replace(of.binding(), runtime_id=runtime_id, cgroup=cgroup, container=container)
        write_whole(Path(self.node.layout.binding(of.claim_uid, of.partition)), bindings.encode_binding(binding))

    def _listed(self, holder: Binding, request: RecordPidsRequest) -> Sequence[int]:
        found = Procfs(proc_root=self.node.proc, cgroup_root=self.node.cgroups).cgroup_pids(holder.cgroup, holder.runtime_id)
        return pid_list.plan_list(
            found, gpu_users=frozenset(self.gpu_users), has_own_pids=bool(self.own_pids), registered=request.registering_pids
        )

    def _write(self, listed: Sequence[int], path: PurePosixPath) -> bool:
        """Whether the list has changed."""
        if not listed or read_file(path, limit=1 << 20) == pids.encode_pids(listed):
            return False
        write_whole(Path(path), pids.encode_pids(listed))
        return True

    def _holder(self, uid: ClaimUid, name: PartitionName) -> Binding | None:
        return ClaimsReader(self.node.layout).binding(uid, name)

    def _cgroup(self, pid: int) -> str:
        if pid < 1:
            raise MalformedInput(f"pid is {pid}; expected a host PID")
        return (self.node.proc / str(pid) / "cgroup").read_text().strip().removeprefix("0::")

    def _runs(self, holder: Binding) -> bool:
        procs = self.node.cgroups / holder.cgroup.lstrip("/") / "cgroup.procs"
        return procs.exists() and procs.read_text() != ""


@asynccontextmanager
async def served(node: RegistryNode, service: Any) -> AsyncIterator[None]:
    """Serves the grpclib `service` on the private socket of dra-plugin while the context lasts."""
    path = node.run_dir / "registrations" / "claims.sock"
    path.parent.mkdir(exist_ok=True)
    server = GrpcServer([service], name="dra stand-in", limits=PeerLimits())
    server.listen(sockets.publish(path, mode=0o600))
    try:
        yield
    finally:
        await server.stop(1.0)
