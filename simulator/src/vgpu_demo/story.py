"""The steps of the demo. Each step shows, and checks, something that a platform engineer asks about."""

import asyncio
import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_demo import users
from vgpu_demo.report import Report
from vgpu_demo.runtimes import IMAGE, Stage
from vgpu_demo.scene import GIB, DemoContainer, DemoPod, Slice
from vgpu_demo.supervisor import Supervisor
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.kubelet.values import Claim
from vgpu_simulator.node.daemons import Stack
from vgpu_simulator.pods import ContainerSpec, Pod, PodSpec
from vgpu_state.ids import RuntimeId

DRIVER = "manager.nvidia.com"
_LIMITS = "/etc/vgpu-manager/config/vgpu.config"  # as an argument, a runtime without namespaces can map it
# A container of the demo runs three processes, like a training script with workers.
_PROCESSES = 3
_WORKLOAD = ("/bin/sh", "-c", "sleep 100000 & sleep 100000 & wait")
_PATIENCE_S = 20.0


@dataclass(slots=True, kw_only=True)
class Running:
    """A running container of the demo."""

    pod: DemoPod
    container: DemoContainer
    sandbox: Pod
    id: str


@dataclass(slots=True, kw_only=True)
class Story:
    """The simulated node, and the containers that run on it."""

    report: Report
    stage: Stage
    stack: Stack
    supervisor: Supervisor
    kubelet: Kubelet
    running: list[Running] = field(default_factory=list)
    is_nri_stopped: bool = False

    async def prepare(self, pods: Sequence[DemoPod]) -> None:
        self.report.drill("kubelet asks dra-plugin to prepare the claims (DRA)")
        for pod in pods:
            devices = (await self.kubelet.prepare(DRIVER, [_claim(pod)]))[pod.claim.claim.uid]
            seen = [(d.device_name, d.request_names) for d in devices]
            expected = [(str(r.device), (str(r.request),)) for r in pod.claim.results]
            self.report.check(f"devices of claim {pod.claim.claim.name}", expected=expected, seen=seen)
            self.report.fact(f"{pod.claim.claim.name:<14} " + ", ".join(f"{r[0]} on {d}" for d, r in seen))

    async def create(self, pods: Sequence[DemoPod]) -> None:
        self.report.drill("the runtime creates the containers, and nri-plugin gives each of them its own limits (NRI)")
        for pod in pods:
            sandbox = await self.stage.runtime.run_pod(PodSpec(name=pod.name, namespace=pod.namespace, uid=pod.uid))
            for container in pod.containers:
                container_id = await self._start(pod, container, sandbox, attempt=0)
                self.running.append(Running(pod=pod, container=container, sandbox=sandbox, id=container_id))
                self.report.fact(f"{f'{pod.name}/{container.name}':<20} runs as {container_id[:12]}")

    async def inspect(self) -> None:
        self.report.drill("a program in each container reads the limits from the mounted file")
        self.report.fact(f"{'container':<20} {'claim':<14} {'the claim requests':<38} {'the container has':<38} PIDs")
        for one in self.running:
            await self._register(one)
            found = await self._read_limits(one)
            slices = _slices(found)
            self.report.check(f"limits inside {one.pod.name}/{one.container.name}", expected=one.container.slices, seen=slices)
            pids = self._check_pids(one, found)
            who = f"{one.pod.name}/{one.container.name}"
            asked, seen = _shown(one.container.slices), _shown(slices)
            self.report.fact(f"{who:<20} {one.pod.claim.claim.name:<14} {asked:<38} {seen:<38} {pids}")
            self.report.container(
                pod=one.pod.name,
                container=one.container.name,
                claim=one.pod.claim.claim.name,
                asked=[_document(s) for s in one.container.slices],
                inside=[_document(s) for s in slices],
                pids=found["pids"],
            )

    async def kill_services(self, spare: Claim) -> None:
        for victim, daemon in (("nri-plugin", self.stack.nri), ("registry", self.stack.registry)):
            self.report.drill(f"{victim} is killed (SIGKILL)")
            before = self.supervisor.restarts[victim]
            daemon.kill()
            await self.kubelet.prepare(DRIVER, [spare])
            await self.kubelet.unprepare(DRIVER, [spare])
            self.report.fact("meanwhile, dra-plugin still prepares and unprepares another claim")
            await self._until(lambda v=victim, b=before: self.supervisor.restarts[v] > b, f"{victim} is restarted")
            await daemon.ready()
            self.report.fact(f"{victim} is restarted; the other processes keep running")
            await self.connected()
            state = await self.stack.dra.debug("partitions")
            bound = {row["container_id"] for row in state if row["state"] == "created"}
            self.report.check("containers found again", expected={r.id for r in self.running}, seen=bound)
            await self._register(self.running[0])
            metrics = await self.stack.dra.metrics()
            self.report.check("drifted containers", expected=0.0, seen=metrics["vgpu_dra_drifted_containers_total"])
            self.report.fact(f"all {len(bound)} containers still have their limits, and a process in a container can register")

    async def restart_in_place(self) -> None:
        self.report.drill("a container is restarted: the new one is created before the old one is removed")
        one = self.running[0]
        old = one.id
        await self.stage.runtime.stop(old)
        one.id = await self._start(one.pod, one.container, one.sandbox, attempt=1)
        await self._register(one)
        await self.stage.runtime.remove(old)
        found = await self._read_limits(one)
        self.report.check("limits after the restart", expected=one.container.slices, seen=_slices(found))
        self.report.check_that("the new PIDs are registered", len(found["pids"]) >= _PROCESSES, seen=found["pids"])
        self.report.fact(f"{old[:12]} → {one.id[:12]}: the new container has the same limits, and its processes are registered")

    async def refuse_fraud(self) -> None:
        self.report.drill("a container presents a secret (a grant) that it copied from a container of another pod")
        victim = self.running[0]
        env = (await self.stage.runtime.exec(victim.id, "/bin/env")).stdout.splitlines()
        stolen = dict(e.split("=", 1) for e in env if e.startswith("VGPU_GRANT_"))
        self.report.check("grants found inside the victim", expected=1, seen=len(stolen))
        thief = await self.stage.runtime.run_pod(PodSpec(name="thief-0", namespace="elsewhere"))
        try:
            await self.stage.runtime.create_container(thief, ContainerSpec(name="thief", image=IMAGE, env=stolen))
        except Exception as exc:  # noqa: BLE001 - each runtime refuses in its own class
            reason = str(getattr(exc, "message", None) or exc)
        else:
            reason = "it was created"
        await self.stage.runtime.remove_pod(thief)
        self.report.check_that("the copied grant is rejected", "does not have its device" in reason, seen=reason)
        self.report.fact("rejected: " + reason.rpartition("desc = ")[2])

    def stop_nri(self) -> None:
        """Kills nri-plugin, unless it is down already. `arrive_without_nri` starts it again."""
        if not self.is_nri_stopped:
            self.supervisor.keep_away(self.stack.nri)
            self.is_nri_stopped = True

    async def arrive_without_nri(self, pod: DemoPod) -> None:
        nri = self.stack.nri
        self.stop_nri()
        async with asyncio.timeout(_PATIENCE_S):
            while (await self.stack.dra.debug("state"))["is_nri_alive"]:
                await asyncio.sleep(0.2)
        await self.kubelet.prepare(DRIVER, [_claim(pod)])
        claim = (await self.stack.dra.debug("claims"))[str(pod.claim.claim.uid)]
        self.report.check("the claim's mode", expected=("eager", "nri_lost"), seen=(claim["mode"], claim.get("eager_reason")))
        sandbox = await self.stage.runtime.run_pod(PodSpec(name=pod.name, namespace=pod.namespace, uid=pod.uid))
        (container,) = pod.containers
        one = Running(pod=pod, container=container, sandbox=sandbox, id=await self._start(pod, container, sandbox, attempt=0))
        found = await self._read_limits(one)
        self.report.check("limits without NRI", expected=container.slices, seen=_slices(found))
        await self._register(one)
        self._check_pids(one, await self._read_limits(one))
        self.report.fact(f"a new pod waits 5 s for it, then starts with its limits: {_shown(container.slices)}")
        restarts = self.supervisor.restarts[nri.name]
        self.supervisor.let_return(nri)
        self.is_nri_stopped = False
        await self._until(lambda: self.supervisor.restarts[nri.name] > restarts, "nri-plugin is restarted")
        await nri.ready()
        await self.connected()
        bound = {row["container_id"] for row in await self.stack.dra.debug("partitions") if row["state"] == "created"}
        self.report.check("containers known", expected={r.id for r in (*self.running, one)}, seen=bound)
        self.report.fact("nri-plugin restarts, and finds every container again")
        await self.stage.runtime.remove_pod(sandbox)
        await self.kubelet.unprepare(DRIVER, [_claim(pod)])

    async def look(self, *, measured: Running | None = None) -> str:
        """Returns the output of `vgpuctl top`. The usage of all containers but `measured` is simulated."""
        others = [running for running in self.running if running is not measured]
        slices_by_pid = {self._alive(running.sandbox, running.id)[0]: running.container.slices for running in others}
        return await users.top(self.stack.node, slices_by_pid)

    async def clean_up(self, pods: Sequence[DemoPod]) -> None:
        self.report.drill("the pods are deleted, and kubelet asks dra-plugin to unprepare their claims")
        for sandbox in {r.sandbox.id: r.sandbox for r in self.running}.values():
            await self.stage.runtime.remove_pod(sandbox)
        for pod in pods:
            await self.kubelet.unprepare(DRIVER, [_claim(pod)])
        node = self.stack.node
        await self._until(lambda: not _left(node.manager_dir, node.cdi_dir), "nothing is left")
        self.report.check("what is left of claims", expected=[], seen=_left(node.manager_dir, node.cdi_dir))
        self.report.fact("no partition, no claim directory, no CDI file is left")

    async def connected(self) -> None:
        """Returns when nri-plugin has told dra-plugin which containers run."""
        async with asyncio.timeout(_PATIENCE_S):
            while True:
                mine = (await self.stack.nri.debug("session")).get("session")
                if mine and (await self.stack.dra.debug("state"))["nri_session"] == mine:
                    return
                await asyncio.sleep(0.05)

    async def read_slices(self, one: Running) -> tuple[Slice, ...]:
        """The limits that a program in the container reads now."""
        return _slices(await self._read_limits(one))

    async def _start(self, pod: DemoPod, container: DemoContainer, sandbox: Pod, *, attempt: int) -> str:
        cdi_ids = self.kubelet.container_cdi_ids(pod.claim.claim.uid, container.requests)
        spec = ContainerSpec(name=container.name, attempt=attempt, image=IMAGE, command=_WORKLOAD, cdi_devices=tuple(cdi_ids))
        container_id = await self.stage.runtime.create_container(sandbox, spec)
        await self.stage.runtime.start(container_id)
        await self._until(lambda: len(self._alive(sandbox, container_id)) >= _PROCESSES, f"{container.name} has its processes")
        return container_id

    async def _register(self, one: Running) -> None:
        """Runs a CUDA program without commands. The enforcement library registers it, and warns if registry does not answer."""
        result = await self.stage.runtime.exec(one.id, "/bin/cuda-shell")
        seen = (result.exit_code, result.stdout + result.stderr)
        self.report.check(f"registration of {one.container.name}", expected=(0, ""), seen=seen)

    async def _read_limits(self, one: Running) -> dict[str, Any]:
        result = await self.stage.runtime.exec(one.id, "/bin/read-limits", _LIMITS)
        self.report.check(f"read-limits inside {one.container.name} ({result.stderr})", expected=0, seen=result.exit_code)
        found: dict[str, Any] = json.loads(result.stdout)
        return found

    def _check_pids(self, one: Running, found: dict[str, Any]) -> str:
        """The container's processes as text, after a check that the list in the container has them all."""
        alive = self._alive(one.sandbox, one.id)
        missing = sorted(set(alive) - set(found["pids"]))
        self.report.check(f"processes of {one.container.name} that are not in its PID list", expected=[], seen=missing)
        self.report.check_that(f"{one.container.name} has its three processes", len(alive) >= _PROCESSES, seen=alive)
        return " ".join(str(p) for p in alive)

    def _alive(self, sandbox: Pod, container_id: str) -> tuple[int, ...]:
        """The PIDs that the kernel shows in the container's cgroup."""
        procfs = Procfs(proc_root=self.stage.proc_root, cgroup_root=self.stage.cgroup_root)
        return procfs.cgroup_pids(sandbox.cgroup_of(container_id), RuntimeId(container_id))

    async def _until(self, condition: Any, what: str) -> None:  # Any: a callable that returns a truth
        try:
            async with asyncio.timeout(_PATIENCE_S):
                while not condition():
                    await asyncio.sleep(0.05)
        except TimeoutError:
            self.report.check_that(what, False, seen=f"not within {_PATIENCE_S:g} s")


def _claim(pod: DemoPod) -> Claim:
    ref = pod.claim.claim
    return Claim(namespace=ref.namespace, name=ref.name, uid=ref.uid)


def _slices(found: dict[str, Any]) -> tuple[Slice, ...]:
    return tuple(Slice(gpu=d["index"], memory_bytes=d["total_memory"], cores_percent=d["hard_core"]) for d in found["devices"])


def _shown(slices: Sequence[Slice]) -> str:
    return "; ".join(f"GPU {s.gpu} {s.memory_bytes / GIB:g} GiB {s.cores_percent} %" for s in slices)


def _document(part: Slice) -> dict[str, Any]:
    return {"gpu": part.gpu, "memory_bytes": part.memory_bytes, "cores_percent": part.cores_percent}


def _left(manager_dir: Path, cdi_dir: Path) -> list[str]:
    claims = manager_dir / "claims"
    found = [p for p in claims.iterdir() if not p.name.startswith(".")]
    found += list((claims / ".trash").iterdir())
    found += list(cdi_dir.iterdir())
    return sorted(p.name for p in found)
