"""The overrun check on a real claims/ tree, with tenants whose GPU memory the test sets. A stop is recorded, never sent."""

import hashlib
import shutil
import uuid
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import NoRecorder
from vgpu_dra.metrics import Metrics
from vgpu_dra.overruns.foreign_watch import ForeignStateWatch
from vgpu_dra.overruns.host_memory import HostMemory
from vgpu_dra.overruns.sampler import Sampler
from vgpu_dra.overruns.watch import OverrunWatch
from vgpu_dra.partitions.values import Registrant
from vgpu_dra.slices.policy.host_memory import capacity_bytes
from vgpu_gpus.use import GpuMemory
from vgpu_kube.allocation import parse_allocation
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_state.claims import Binding, ClaimRecord, PodRef
from vgpu_state.errors import NotReady
from vgpu_state.ids import ClaimUid, PodUid, RuntimeId
from vgpu_testkit.dra.assigned import EAGER, assigned, consumer, shown
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import MIB, gpu_uuid

GPU = gpu_uuid(5)
OUTSIDER = 99  # the PID of a process outside all containers


@dataclass(frozen=True, kw_only=True)
class Tenant:
    """The container `main` of a pod with one claim."""

    pod: PodRef
    record: ClaimRecord
    pid: int

    @property
    def runtime_id(self) -> RuntimeId:
        return RuntimeId(hashlib.sha256(f"{self.pod.uid}{self.pid}".encode()).hexdigest())


@dataclass(kw_only=True)
class PodEvents(NoRecorder):
    """Each Event as the pod's name, the reason and the message."""

    recorded: list[tuple[str, str, str]] = field(default_factory=list)

    def pod(self, pod: PodRef, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None:
        assert (severity is Severity.NORMAL) == (reason is Reason.OVERRUN_ENDED)
        self.recorded.append((pod.name, reason.value, note))

    def take(self) -> list[tuple[str, str]]:
        """Returns the pods and reasons since the last call."""
        taken, self.recorded = self.recorded, []
        return [(pod, reason) for pod, reason, _ in taken]


class OverrunNode:
    """A node with H100s that publish 81079 MiB. `mib_by_pid` are NVML's processes on each GPU; None makes NVML fail."""

    def __init__(self, tree: DraTree) -> None:
        self.tree = tree
        self.events = PodEvents()
        self.mib_by_pid: dict[str, dict[int, int | None] | None] = {}
        self.imported_mib = 0  # counted for two processes, but only once for the GPU
        self.stopped: list[Binding] = []
        self._pids = iter(range(100, 100_000, 100))
        self.begin()

    def begin(self, **parts: Any) -> None:
        """Makes a new watch. `parts` replace its arguments."""
        self.metrics = Metrics()
        usual = {
            "sampler": Sampler(self.read_memory, self.tree.procfs, registered_in=lambda _: None),
            "recorder": self.events,
            "kill": self._record_stop,
            "stored": self.tree.tree.reported,
            "on_poll": lambda _: None,
        }
        self.watch: Any = OverrunWatch(ledger=self.tree.ledger, node=self.tree.node, metrics=self.metrics, **(usual | parts))

    def read_memory(self, gpu: str) -> GpuMemory:
        processes = self.mib_by_pid.get(gpu, {})
        if processes is None:
            raise NotReady("NVML error: Unknown Error")
        return GpuMemory(
            used_bytes=(sum(mib or 0 for mib in processes.values()) - self.imported_mib) * MIB,
            bytes_by_pid={pid: None if mib is None else mib * MIB for pid, mib in processes.items()},
        )

    def prepare(self, claim: Manifest, **how: Any) -> ClaimRecord:
        self.tree.now_s += 1
        allocation = parse_allocation(claim.document(), expected_uid=ClaimUid(claim.uid))
        return self.tree.claims.prepare(allocation, requested_at_s=self.tree.now_s, **how)

    def start(self, name: str, memory: str, *, gpus: tuple[int, ...] = (5,)) -> Tenant:
        """Starts a pod with a lazy claim, in a namespace of its own."""
        shares = tuple(Share(request=f"gpu{gpu}", device=f"vgpu-{gpu}", memory=memory, cores="10") for gpu in gpus)
        pod = new_pod(name)
        record = self.prepare(Manifest(name=name, namespace=pod.namespace, shares=shares))
        return self.start_container(pod, record)

    def start_container(self, pod: PodRef, *records: ClaimRecord) -> Tenant:
        """Starts a container through NRI."""
        tenant = Tenant(pod=pod, record=records[0], pid=next(self._pids))
        facts = shown(*records, name="main", runtime_id=tenant.runtime_id, pod=pod)
        mounts = {mount.destination: mount for mount in (*facts.mounts, *self.tree.partitions.ensure(facts, session=1).mounts)}
        self._run(tenant, self.tree.container_mounts(mounts.values()))
        self.tree.partitions.record_start(tenant.runtime_id, tenant.pid)
        return tenant

    def start_eager(self, name: str, memory: str, *, containers: tuple[str, ...] = ("main",)) -> Tenant:
        """Starts the first container of a pod with an eager claim, which has one share per container. It does not register."""
        shares = tuple(Share(request=container, device="vgpu-5", memory=memory, cores="10") for container in containers)
        pod = new_pod(name)
        assignment = assigned(EAGER, *(consumer(container, container) for container in containers), pod=pod)
        record = self.prepare(Manifest(name=name, namespace=pod.namespace, shares=shares), assignment=assignment)
        return self.start_unregistered(pod, record)

    def start_unregistered(self, pod: PodRef, record: ClaimRecord) -> Tenant:
        tenant = Tenant(pod=pod, record=record, pid=next(self._pids))
        self._run(tenant, shown(record, name="main", runtime_id=tenant.runtime_id, requests=("main",), pod=pod).mounts)
        return tenant

    def register(self, tenant: Tenant) -> None:
        partition = next(partition for partition in tenant.record.eager_partitions if partition.sole_container == "main")
        assert partition.register_uuid is not None
        who = Registrant(runtime_id=tenant.runtime_id, pod_uid=tenant.pod.uid, pid=tenant.pid, container=partition.sole_container)
        self.tree.eager_bindings.bind(partition.register_uuid, who)

    def use(self, tenant: Tenant, *mib: int | None, gpu: str = GPU) -> None:
        """The tenant has one process on the GPU for each amount, up to four."""
        others = {pid: used for pid, used in (self.mib_by_pid.get(gpu) or {}).items() if not 0 <= pid - tenant.pid < 4}
        self.mib_by_pid[gpu] = others | dict(enumerate(mib, start=tenant.pid))

    def exit_process(self, pid: int, *, is_reaped: bool = True) -> None:
        """The process exits, whether or not NVML still lists it. On cgroup v1, a zombie is in the root cgroup."""
        process = self.tree.proc / str(pid)
        if is_reaped:
            shutil.rmtree(process, ignore_errors=True)
        else:
            (process / "stat").write_text((process / "stat").read_text().replace(") S ", ") Z "))
            (process / "cgroup").write_text("4:memory:/\n")

    def end(self, tenant: Tenant) -> None:
        """The container exits."""
        self.use(tenant)
        self.tree.end_container(tenant.runtime_id, tenant.pod)
        self.tree.partitions.stop(tenant.runtime_id)

    def configure(self, **settings: Any) -> None:
        self.tree.node.settings = replace(self.tree.node.settings, **settings)

    async def poll(self, times: int = 1) -> None:
        for _ in range(times):
            await self.watch.poll()

    def gauge(self) -> dict[str, float]:
        """Returns the metric in MiB, by pod."""
        (metric,) = (metric for metric in self.metrics.registry.collect() if metric.name == "vgpu_dra_memory_overrun_bytes")
        return {sample.labels["pod"]: sample.value / MIB for sample in metric.samples}

    def stopped_pods(self) -> list[str]:
        return [binding.pod.name for binding in self.stopped]

    def _run(self, tenant: Tenant, mounts: Any) -> None:
        self.tree.run_container(tenant.runtime_id, tenant.pod, range(tenant.pid, tenant.pid + 4), mounts=mounts)

    def _record_stop(self, binding: Binding) -> bool:
        self.stopped.append(binding)
        return True


class ForeignStateNode(OverrunNode, NoRecorder):
    """The same node with the watch for foreign state. `told` has its Events, and `reads` counts its queries of memory."""

    def __init__(self, tree: DraTree, *, skips_idle_gpus: bool = False) -> None:
        super().__init__(tree)
        self.mode, self.unattributed_mib, self.schedulable, self.reads = "", 0, {"vgpu-5"}, 0
        self.told: list[tuple[str, Severity, str]] = []
        self.capacities: list[int] = []  # of the GPU in MiB, after each change
        self.host_memory = HostMemory(
            tree.node, tree.ledger, tree.procfs, read_memory=self.read_memory, on_change=self._note_capacity
        )
        self.watch = ForeignStateWatch(
            ledger=tree.ledger,
            node=tree.node,
            sampler=Sampler(self.read_memory, tree.procfs, registered_in=lambda _: None),
            read_compute_mode=lambda gpu: self.mode,
            schedulable=lambda: self.schedulable,
            recorder=self,
            host_memory=self.host_memory,
            skips_idle_gpus=skips_idle_gpus,
        )

    def _note_capacity(self) -> None:
        node, held = self.tree.node, self.host_memory.held_back()
        gpu = next(gpu for gpu in node.inventory().gpus if gpu.uuid == GPU)
        ratios = node.settings.ratios
        self.capacities.append((capacity_bytes(gpu, ratios, held[gpu]) if held else ratios.published_bytes(gpu)) // MIB)

    def read_memory(self, gpu: str) -> GpuMemory:
        self.reads += 1
        memory = super().read_memory(gpu)
        return replace(memory, used_bytes=(memory.used_bytes or 0) + self.unattributed_mib * MIB)

    def pod(self, pod: PodRef, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None:
        self.told.append((pod.name, severity, note))

    def hold(self, mib: int) -> None:
        self.mib_by_pid[GPU] = (self.mib_by_pid.get(GPU) or {}) | {OUTSIDER: mib}

    def memory(self) -> dict[str, int]:
        """Returns the metric in MiB, by its label `harmful`."""
        return {harmful: amount // MIB for (_, harmful), amount in self.watch.memory_gauge().items()}


def run_on_host(proc: Path, pid: int, cgroup: str = "/system.slice/gdm.service") -> None:
    """Adds a running process to a node's /proc."""
    (proc / str(pid)).mkdir(parents=True)
    (proc / f"{pid}/stat").write_text(f"{pid} (Xorg) S {'0 ' * 18}2000 0\n")
    (proc / f"{pid}/cgroup").write_text(f"0::{cgroup}\n")


def new_pod(name: str) -> PodRef:
    return PodRef(uid=PodUid(str(uuid.uuid4())), namespace=f"team-{name}", name=name)
