"""Decides which process may register. No I/O.

The kernel determines which container a caller is in, and the claims tree which partition that container holds. The identity in
the request is never trusted: it only must not contradict these facts.
"""

from bisect import bisect_left
from dataclasses import dataclass, field, replace

from vgpu_daemon.kernel.cgroup import AmbiguousCgroup, ContainerCgroup
from vgpu_state.claims import Binding, HolderState
from vgpu_state.ids import ClaimUid, ContainerName, PartitionName, PodUid, RegisterUuid, RuntimeId

# Upstream's library also registers at nvmlInit, and its call does not say why. A program that takes this name only harms itself.
_NVML_READER = "nvidia-smi"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportedIdentity:
    """The unverified identity in a request: a register UUID, or a pod and container, or all three. An omitted field is None.

    `is_program` is false for upstream's device-client.
    """

    pod_uid: PodUid | None = None
    container: ContainerName | None = None
    register_uuid: RegisterUuid | None = field(default=None, repr=False)
    is_program: bool = False

    @property
    def has_names(self) -> bool:
        """Whether the caller can be validated without the register UUID."""
        return self.pod_uid is not None and self.container is not None

    @property
    def question(self) -> BindRequest | None:
        """The request to dra-plugin if the caller's container has no binding. None without a register UUID."""
        return None if self.register_uuid is None else BindRequest(register_uuid=self.register_uuid, container=self.container)


@dataclass(frozen=True, slots=True, kw_only=True)
class BindRequest:
    """A request to bind the caller's container to the partition of a register UUID. `container` is the name that it reported."""

    register_uuid: RegisterUuid = field(repr=False)
    container: ContainerName | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Parent:
    """The parent of a process. `name` is its program's file name, cut to 15 bytes, unless it has renamed itself."""

    pid: int
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """The calling process and its container, according to the kernel. `started_ticks` detects a reused PID.

    Our library calls from the program itself. Upstream's starts device-client, which exits after the call, and registers
    `on_behalf_of` its parent.
    """

    pid: int
    started_ticks: int
    pod_uid: PodUid
    container_id: RuntimeId
    on_behalf_of: Parent | None = None

    @property
    def program_pid(self) -> int:
        return self.pid if self.on_behalf_of is None else self.on_behalf_of.pid

    @property
    def only_reads_nvml(self) -> bool:
        return self.on_behalf_of is not None and self.on_behalf_of.name == _NVML_READER


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessSnapshot:
    """A snapshot of a process: its container, and its start time before and after that read (None if there was no process)."""

    pid: int
    ticks_before: int | None
    place: ContainerCgroup | AmbiguousCgroup | None
    ticks_after: int | None


@dataclass(frozen=True, slots=True, order=True)
class PartitionRef:
    """Names a partition: its claim, and its directory within the claim's."""

    claim_uid: ClaimUid
    name: PartitionName

    def __str__(self) -> str:
        return f"{self.claim_uid}/{self.name}"


@dataclass(frozen=True, slots=True, kw_only=True)
class BoundPartition:
    """A partition and the binding of the container that holds it."""

    partition: PartitionRef
    binding: Binding

    @property
    def is_live(self) -> bool:
        """Whether the container should have processes: its start is recorded, and no stop."""
        return self.binding.is_started and self.binding.state is HolderState.CREATED

    @property
    def awaits_start(self) -> bool:
        """Whether the container was created and its start is not recorded. It may run all the same, if NRI failed in between."""
        return not self.binding.is_started and self.binding.state is HolderState.CREATED


@dataclass(frozen=True, slots=True, kw_only=True)
class CgroupSnapshot:
    """The ascending PIDs of the container's cgroup, and the start time of the caller's PID, read after them."""

    pids: tuple[int, ...]
    caller_ticks: int | None

    def has(self, pid: int) -> bool:
        """Whether the process is in the cgroup. A binary search, because a container may have millions of processes."""
        place = bisect_left(self.pids, pid)
        return self.pids[place : place + 1] == (pid,)


@dataclass(frozen=True, slots=True, kw_only=True)
class Accept:
    """The verdict that the container's PIDs must be recorded for the partition, after which the call succeeds."""

    partition: PartitionRef


@dataclass(frozen=True, slots=True, kw_only=True)
class NotYet:
    """The caller cannot register now, but that may change: the call is held."""

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Denied:
    """The caller can never register: the call is rejected at once."""

    reason: str


def validate_caller(snapshot: ProcessSnapshot) -> Caller | NotYet | Denied:
    """Returns the caller, or the reason why it is not, or not yet, in a container of a pod."""
    pid = snapshot.pid
    if pid == 0:
        return Denied(reason="registry cannot see the caller's process: its pod needs the host's PID namespace (hostPID: true)")
    if snapshot.ticks_before is None:
        return Denied(reason=f"process {pid} is not in /proc: it has exited, or --proc-root is not the host's /proc")
    if snapshot.ticks_after != snapshot.ticks_before:
        return Denied(reason=f"process {pid} exited while registry was inspecting it; its PID may have been reused")
    if snapshot.place is None:
        return Denied(reason=f"process {pid} is not in a container of a pod")
    if isinstance(snapshot.place, AmbiguousCgroup):
        return Denied(reason=f"the cgroups of process {pid} belong to different containers: {', '.join(snapshot.place.paths)}")
    if snapshot.place.container_id is None:
        return NotYet(reason=f"process {pid} is in pod {snapshot.place.pod_uid}, but not yet in the cgroup of a container")
    return Caller(
        pid=pid, started_ticks=snapshot.ticks_before, pod_uid=snapshot.place.pod_uid, container_id=snapshot.place.container_id
    )


def with_program(client: Caller, parent: Parent, *, place: ContainerCgroup | AmbiguousCgroup | None) -> Caller:
    """Returns device-client with the program that has started it. A parent whose `place` is outside the container is none."""
    is_inside = isinstance(place, ContainerCgroup) and place.container_id == client.container_id
    return replace(client, on_behalf_of=parent) if is_inside else client


def validate_identity(identity: ReportedIdentity, *, caller: Caller) -> Denied | None:
    """Returns a denial if the request names a different pod than the kernel reports, and None otherwise."""
    if identity.pod_uid not in (None, caller.pod_uid):
        return Denied(reason=f"the request specifies pod {identity.pod_uid}, but process {caller.pid} is in pod {caller.pod_uid}")
    return None


def validate_unbound(identity: ReportedIdentity, *, caller: Caller, uuid_rejection: str | None) -> NotYet | Denied:
    """The verdict on a caller whose container has no partition.

    `uuid_rejection` is why dra-plugin rejected the caller's register UUID, if it has. After a rejection the call is held
    only if the caller has named its pod and container, since the container may still get a partition through NRI.
    """
    reason = f"no partition is bound to container {caller.container_id}"
    if uuid_rejection is None:
        return NotYet(reason=reason)
    rejection = f"dra-plugin rejected the register_uuid: {uuid_rejection}"
    return NotYet(reason=f"{reason}; {rejection}") if identity.has_names else Denied(reason=rejection)


def validate_binding(identity: ReportedIdentity, *, caller: Caller, holding: BoundPartition) -> NotYet | Denied | None:
    """Returns why the binding of the caller's container does not let it register, or not yet. Returns None if it does."""
    if (rejection := validate_identity(identity, caller=caller)) is not None:
        return rejection
    binding, name = holding.binding, _display_name(holding.binding)
    if binding.pod.uid != caller.pod_uid:
        return Denied(
            reason=f"the binding of container {caller.container_id} is for pod {binding.pod.uid}, "
            f"but process {caller.pid} is in pod {caller.pod_uid}"
        )
    if binding.container and identity.container not in (None, binding.container):
        return Denied(
            reason=f"the request specifies container {identity.container}, but process {caller.pid} is in container {name}"
        )
    if binding.state is HolderState.STOPPED:
        return NotYet(reason=f"container {name} is stopped")
    if not binding.is_started:
        return NotYet(reason=f"the start of container {name} is not recorded yet")
    return None


def validate_registration(
    identity: ReportedIdentity, *, caller: Caller, holding: BoundPartition, seen: CgroupSnapshot
) -> Accept | NotYet | Denied:
    """The final verdict, after the container's processes have been read."""
    if (rejection := validate_binding(identity, caller=caller, holding=holding)) is not None:
        return rejection
    if (rejection := validate_process(caller, now_ticks=seen.caller_ticks)) is not None:
        return rejection
    name = _display_name(holding.binding)
    if not seen.pids:
        return NotYet(reason=f"the cgroup of container {name} has no process")
    if not seen.has(caller.pid):
        return NotYet(reason=f"process {caller.pid} is not in the cgroup of container {name}")
    return Accept(partition=holding.partition)


def validate_process(caller: Caller, *, now_ticks: int | None) -> Denied | None:
    """Returns a denial if the calling process has exited, and None while its PID still belongs to it."""
    if now_ticks == caller.started_ticks:
        return None
    return Denied(reason=f"the calling process {caller.pid} has exited")


def _display_name(binding: Binding) -> str:
    """The container's name for messages; its runtime id if the name is not known."""
    return binding.container or binding.runtime_id
