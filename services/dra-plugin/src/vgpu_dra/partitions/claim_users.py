"""Finds the containers that still use a claim. The cgroups decide, because Kubernetes forgets a force-deleted pod at once.

A lazy share has a binding for each container. For an eager claim, a whole GPU or a MIG device, the pod's containers that
were given a GPU count.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.use import ProcessUsage
from vgpu_state import durable, ids
from vgpu_state.claims import Binding, ClaimRecord, PodRef, PreparedVgpu
from vgpu_state.errors import MalformedInput, NotReady, VgpuError
from vgpu_state.ids import ClaimUid, PodUid

_MAX_SHOWN_PIDS = 5  # in a message
_MAX_MOUNTS_BYTES = 1 << 20
# A container that is given a GPU has mounts with one of these names.
_DRIVER_FILES = (b"/libcuda.so", b"/libnvidia-ml.so", b" /dev/nvidia")


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningUser:
    """A container that uses a claim, with its host PIDs. `is_certain` is false if the search for its cgroup failed."""

    container: str
    pids: tuple[int, ...] = ()
    is_certain: bool = True

    def __str__(self) -> str:
        if not self.is_certain:
            return f"{self.container} may still be running: the node's cgroups cannot be read"
        shown = ", ".join(map(str, self.pids[:_MAX_SHOWN_PIDS]))
        more = f" and {len(self.pids) - _MAX_SHOWN_PIDS} more" if len(self.pids) > _MAX_SHOWN_PIDS else ""
        return f"{self.container} is still running" + (f" (PID {shown}{more})" if shown else "")


class DriverMounts(Enum):
    """Whether a process has the driver's mounts. It has `NO_MOUNTS` if it is exiting or gone, and may have `TOO_MANY` to tell."""

    PRESENT = auto()
    ABSENT = auto()
    TOO_MANY = auto()
    NO_MOUNTS = auto()


def needs_pod_list(record: ClaimRecord) -> bool:
    """Returns whether the claim occupies a device whose containers have no binding."""
    return any(result.occupies and not isinstance(result, PreparedVgpu) for result in record.results)


def find_driver(procfs: Procfs, pid: int) -> DriverMounts:
    """Searches the mounts of the process for the driver's."""
    mounts = procfs.mountinfo(pid, at_most_bytes=_MAX_MOUNTS_BYTES)
    if not mounts:
        return DriverMounts.NO_MOUNTS
    if any(name in mounts for name in _DRIVER_FILES):
        return DriverMounts.PRESENT
    return DriverMounts.TOO_MANY if len(mounts) == _MAX_MOUNTS_BYTES else DriverMounts.ABSENT


class ClaimUsers:
    """Tracks which containers and pods use this node's claims. A method that changes state needs the claim's lock."""

    def __init__(
        self,
        *,
        ledger: Ledger,
        files: ClaimsTree,
        procfs: Procfs,
        gpu_processes: Callable[[str], Sequence[ProcessUsage]],
    ) -> None:
        self._gpu_processes = gpu_processes
        self._ledger = ledger
        self._files = files
        self._procfs = procfs
        self._pods: dict[ClaimUid, tuple[PodRef, ...]] = {}
        self._reserved: dict[ClaimUid, Sequence[PodRef]] = {}  # of all claims, and only in memory

    def find_running(self, uid: ClaimUid) -> RunningUser | None:
        """Returns a container that may still use the claim, preferably one that certainly does."""
        uncertain = None
        for candidate in self._candidates(uid):
            user = self._find_container(candidate, uid) if isinstance(candidate, Binding) else self._find_in_pod(candidate, uid)
            if user is not None and user.is_certain:
                return user
            uncertain = uncertain or user
        return uncertain

    def pods(self, uid: ClaimUid) -> tuple[PodRef, ...]:
        """Returns the pods that may use the claim's whole GPUs and MIG devices."""
        return self._pods.get(uid) or self._files.pod_lists.read(uid)

    def known_pods(self, uid: ClaimUid) -> dict[PodUid, PodRef]:
        """Returns the pods that the claim was last reserved for, and those that its files name."""
        users = (user.pod if isinstance(user, Binding) else user for user in self._candidates(uid))
        return {pod.uid: pod for pod in (*self._reserved.get(uid, ()), *users)}

    def note_pods(self, uid: ClaimUid, reserved: Sequence[PodRef]) -> None:
        """Records the pods that the claim is reserved for. Its earlier pods stay in the list while they run.

        Raises:
            StorageFailed: the disk failed. The list is kept in memory for `save_pods`.
        """
        record = self._ledger.records.get(uid)
        if not reserved or record is None:
            return
        self._reserved[uid] = reserved
        if needs_pod_list(record):
            earlier = (pod for pod in self.pods(uid) if pod not in reserved and self._procfs.pod_has_processes(pod.uid))
            self._pods[uid] = (*reserved, *earlier)
            self.save_pods(uid)

    def save_pods(self, uid: ClaimUid) -> bool:
        """Writes the pod list if its file differs, unless the disk is full. Returns whether it wrote."""
        pods = self._pods.get(uid)
        if pods and pods != self._files.pod_lists.read(uid):
            with durable.unless_full():
                self._files.pod_lists.write(uid, pods)
                return True
        return False

    def forget(self, uid: ClaimUid) -> None:
        """Drops the pod list of a removed claim from memory."""
        self._pods.pop(uid, None)
        self._reserved.pop(uid, None)

    def _candidates(self, uid: ClaimUid) -> Iterator[Binding | PodRef]:
        yield from self._ledger.bindings(uid).values()
        record = self._ledger.records.get(uid)
        if record is not None and record.eager_pod is not None:
            yield record.eager_pod
        if record is not None and needs_pod_list(record):
            yield from self.pods(uid)
        if uid in self._ledger.quarantined:
            yield from self._candidates_on_disk(uid)

    def _candidates_on_disk(self, uid: ClaimUid) -> Iterator[Binding | PodRef]:
        """Yields the users that the readable files of a quarantined claim name."""
        reader = self._files.reader
        yield from self.pods(uid)
        with suppress(VgpuError):
            if (record := reader.record(uid)) is not None and record.eager_pod is not None:
                yield record.eager_pod
        with suppress(VgpuError):
            for name in reader.partitions(uid):
                binding = None
                with suppress(VgpuError):
                    binding = reader.binding(uid, name)
                with suppress(MalformedInput):  # only the name of a lazy partition starts with its pod's UID
                    pod_uid = name.partition("_")[0]
                    yield binding or PodRef(uid=ids.parse_pod_uid(pod_uid), namespace="?", name=pod_uid)

    def _find_container(self, binding: Binding, uid: ClaimUid) -> RunningUser | None:
        place = binding.cgroup, binding.runtime_id
        if not self._procfs.has_processes(*place):
            return None
        if self._procfs.cgroup_directory(*place) is not None:
            pids = self._procfs.cgroup_pids(*place)
            return None if self._has_never_started(pids, uid) else RunningUser(container=str(binding), pids=pids)
        # Either the search failed, or the container has exited since the first check.
        return RunningUser(container=str(binding), is_certain=False) if self._procfs.has_processes(*place) else None

    def _find_in_pod(self, pod: PodRef, uid: ClaimUid) -> RunningUser | None:
        """Ignores the pod's own cgroup and containers without a GPU: kubelet kills leftovers only after Unprepare."""
        container = f"a container of pod {pod}"
        places = self._procfs.pod_containers(pod.uid)
        if places is None:
            return RunningUser(container=container, is_certain=False)
        running = [self._procfs.cgroup_pids(*place) for place in places if self._procfs.has_processes(*place)]
        running = [pids for pids in running if not self._has_never_started(pids, uid)]
        users = [pids for pids in running if not pids or any(map(self._may_have_driver, pids))]
        if running and not users:  # a chroot hides the mounts
            on_gpus = self._pids_on_gpus(uid)
            users = [pids for pids in running if on_gpus.intersection(pids)]
        return RunningUser(container=container, pids=tuple(sorted(pid for pids in users for pid in pids))) if users else None

    def _has_never_started(self, pids: Sequence[int], uid: ClaimUid) -> bool:
        """Returns whether a container has only the runtime's processes. A program can imitate those, so NVML must agree.

        containerd can leak a `runc init` (its issue 11037), which kubelet kills only after Unprepare.
        """
        return bool(pids) and all(map(self._procfs.is_runtime_init, pids)) and self._pids_on_gpus(uid).isdisjoint(pids)

    def _may_have_driver(self, pid: int) -> bool:
        """Returns whether the process has the driver's mounts. One that blocks in the driver while it exits has no mounts."""
        return find_driver(self._procfs, pid) is not DriverMounts.ABSENT

    def _pids_on_gpus(self, uid: ClaimUid) -> set[int]:
        record, pids = self._ledger.records.get(uid), set[int]()
        if not record:
            return pids
        for gpu_uuid in {result.gpu_uuid for result in record.results}:
            with suppress(NotReady):
                pids.update(process.pid for process in self._gpu_processes(gpu_uuid))
        return pids
