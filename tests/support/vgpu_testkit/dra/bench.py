"""A node with one dra-plugin process and stand-ins for kubelet, nri-plugin and registry, on which tests prepare claims."""

import asyncio
import json
from collections.abc import AsyncGenerator, Iterable, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from vgpu_proto import partitions
from vgpu_simulator import polling
from vgpu_simulator.host.fake_host import FakeHost
from vgpu_simulator.kubelet import wire
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.kubelet.rules import V1, PrepareAnswer
from vgpu_simulator.kubelet.values import Claim, Device, HealthReport, Timings
from vgpu_simulator.node.daemons import StackPaths, make_stack
from vgpu_simulator.node.folders import Node, build_node
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_simulator.polling import PATIENCE_S
from vgpu_state.files.vgpu_config import decode_limits
from vgpu_testkit.dra.calls import EARLY_SESSION, DraCalls, call, final_spec
from vgpu_testkit.faults import trees
from vgpu_testkit.host.opened import watch_opens
from vgpu_testkit.node import cdi_specs
from vgpu_testkit.nri.companion import NriCompanion
from vgpu_testkit.zygote.daemon import ForkedDaemon, forked

DRIVER = "manager.nvidia.com"
_POD_UID = "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"


def half_a_gpu(name: str = "half", *, device: str = "vgpu-5", uid: str = "3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10") -> Manifest:
    """A claim of one share; equal arguments give equal manifests."""
    share = Share(request="gpu", device=device, cores="50", memory="8Gi", share_id=f"8a2d4a8e{uid[8:]}")
    return Manifest(name=name, shares=(share,), uid=uid)


@dataclass(frozen=True, slots=True, kw_only=True)
class Container:
    """A container of one pod. Equal attempts of one container have equal runtime ids.

    It was given the devices of these `requests`, or those of all of its claims.
    """

    name: str = "train"
    requests: tuple[str, ...] = ()
    pod_uid: str = _POD_UID
    attempt: int = 0
    pid: int = 4_000_000

    @property
    def runtime_id(self) -> str:
        return f"{self.attempt:08x}{self.pod_uid[:8]}{self.name.encode().hex():0>48}"

    @property
    def partition(self) -> str:
        return f"{self.pod_uid}_{self.name}"

    @property
    def cgroup(self) -> str:
        return f"/kubepods/burstable/pod{self.pod_uid}/{self.runtime_id}"

    def again(self) -> Container:
        """The next attempt of the same container."""
        return replace(self, attempt=self.attempt + 1)


@dataclass(kw_only=True)
class DraBench:
    """A node whose dra-plugin the test starts. There is no nri-plugin, but `nri` reports before each Prepare that it lives."""

    node: Node
    host: FakeHost
    dra: ForkedDaemon
    calls: DraCalls
    claims: Path
    nri: NriCompanion
    kubelet: Kubelet | None = None
    _mounts: dict[str, Mapping[str, str]] = field(default_factory=dict)
    _created: dict[str, partitions.Container] = field(default_factory=dict)

    @property
    def _dra_socket(self) -> Path:
        return self.node.kubelet_dir / f"plugins/{DRIVER}/dra.sock"

    @property
    def roots(self) -> tuple[Path, Path]:
        """The folders in which dra-plugin keeps its lasting files."""
        return self.node.manager_dir, self.node.cdi_dir

    async def start(self) -> None:
        """Starts dra-plugin; returns when it is ready, which it is when kubelet, if there is one, has connected to it."""
        self.dra.start()
        await self.serving()

    async def serving(self) -> None:
        if self.kubelet is None:
            await self.until_phase("serving")
            return
        await polling.until(self._is_connected_or_ended)  # much cheaper than polling /readyz
        await self.dra.ready()
        await polling.until(self._has_saved_health)  # else this write would race with a test that watches the disk
        await self.kubelet.until(lambda: bool(self.kubelet and self.kubelet.connected_endpoints(DRIVER)))

    async def _is_connected_or_ended(self) -> bool:
        return self.dra.has_ended or bool(self.kubelet and self.kubelet.connected_endpoints(DRIVER))

    async def _has_saved_health(self) -> bool:
        is_unchecked = "NVMLDeviceHealthCheck=false" in self.dra.environment.get("VGPU_FEATURE_GATES", "")
        return is_unchecked or bool((await self.dra.debug("health"))["gpus"])

    async def until_phase(self, phase: str) -> None:
        async def is_there() -> bool:
            try:
                return bool((await self.dra.debug("state"))["phase"] == phase)
            except OSError, json.JSONDecodeError:
                return False

        await polling.until(is_there)

    async def prepare(self, *manifests: Manifest) -> list[Device]:
        """Prepares the claims, and returns their devices in order. kubelet forgets earlier answers first."""
        assert self.kubelet is not None
        await self.nri.live()
        claims = [kubelet_claim(m) for m in manifests]
        answers = await self.kubelet.prepare(DRIVER, claims, sandbox_lost=True)
        return [device for claim in claims for device in answers[claim.uid]]

    async def begin_prepare(self, manifest: Manifest) -> asyncio.Task[list[Device]]:
        """A running `prepare`, once dra-plugin has received the call and opened the claim's manifest."""
        with watch_opens(self.claims / f"{manifest.namespace}.{manifest.name}.json") as is_opened:
            preparing = asyncio.create_task(self.prepare(manifest))
            await polling.until(lambda: asyncio.to_thread(is_opened))
        return preparing

    async def unprepare(self, *manifests: Manifest) -> None:
        assert self.kubelet is not None
        await self.kubelet.unprepare(DRIVER, [kubelet_claim(m) for m in manifests])

    async def answers(self, *claims: Claim) -> Mapping[str, PrepareAnswer]:
        """The raw answer of NodePrepareResources for each claim."""
        await self.nri.live()
        return await self.answers_without_nri(*claims)

    async def answers_without_nri(self, *claims: Claim) -> Mapping[str, PrepareAnswer]:
        """Like `answers`, but without reporting that nri-plugin is alive."""
        async with wire.dialled(str(self._dra_socket), Timings()) as channel:
            return await wire.node_prepare(channel, V1, claims, timeout_s=PATIENCE_S)

    async def unprepare_answers(self, *claims: Claim) -> Mapping[str, str]:
        """The raw answer of NodeUnprepareResources for each claim."""
        async with wire.dialled(str(self._dra_socket), Timings()) as channel:
            return await wire.node_unprepare(channel, V1, claims, timeout_s=PATIENCE_S)

    async def watch_health(self) -> AsyncGenerator[Mapping[tuple[str, str], HealthReport]]:
        """Another health stream with raw answers, on a connection of its own."""
        async with (
            wire.dialled(str(self._dra_socket), Timings()) as channel,
            aclosing(wire.watch_health(channel, "v1")) as reports,
        ):
            async for report in reports:
                yield report

    async def call_dra(self, method: str, request: object, response: type) -> object:
        """Calls the DRA service with any message. Raises GRPCError for a rejection."""
        return await call(self._dra_socket, f"/k8s.io.kubelet.pkg.apis.dra.v1.DRAPlugin/{method}", request, response)

    def cdi_devices(self, manifest: Manifest) -> list[dict[str, Any]]:
        return cdi_specs.devices(self.node.cdi_dir, manifest.uid)

    def claim_dir(self, manifest: Manifest) -> Path:
        return self.node.manager_dir / "claims" / manifest.uid

    def shown(self, manifest: Manifest, container: Container, *further: Manifest) -> partitions.Container:
        """The container as nri-plugin reports it after the runtime has applied the CDI edits of its devices."""
        edits = [edit for m in (manifest, *further) for edit in self._edits(m, container)]
        env = [entry.partition("=") for edit in edits for entry in edit["env"]]
        mounts = {m["containerPath"]: m for edit in edits for m in edit["mounts"]}
        nodes = {n["path"] for edit in edits for n in edit["deviceNodes"]}
        return partitions.Container(
            runtime_id=container.runtime_id,
            name=container.name,
            pod=partitions.Pod(uid=container.pod_uid, namespace="research", name="two-workers-0"),
            grants=[
                partitions.Grant(key=name.removeprefix("VGPU_GRANT_"), value=value)
                for name, _, value in env
                if name.startswith("VGPU_GRANT_")
            ],
            mounts=[
                partitions.Mount(destination=path, source=m["hostPath"], type=m.get("type", "bind"), options=m["options"])
                for path, m in mounts.items()
            ],
            devices=[partitions.Device(path=path, type="c", major=195, minor=_minor(path)) for path in sorted(nodes)],
        )

    def _edits(self, manifest: Manifest, container: Container) -> list[Any]:
        """The edits that CDI applies to the container for one claim, by device."""
        devices = self.cdi_devices(manifest)
        given = tuple(f"{manifest.uid}-{request}-" for request in container.requests) or ("",)
        return [device["containerEdits"] for device in devices if device["name"].startswith(given)]

    def create(self, manifest: Manifest, container: Container) -> None:
        """Makes the container without NRI. `mounts_of` then returns the mounts of the CDI file."""
        shown = self._created[container.runtime_id] = self.shown(manifest, container)
        self._mounts[container.runtime_id] = _on_top(shown.mounts)

    async def register(self, manifest: Manifest, container: Container) -> tuple[str, str]:
        """Calls BindPartition with the UUID in the container's limits file. Returns the claim and partition that it got."""
        mounts = _on_top(self.shown(manifest, container).mounts)
        register_uuid = register_uuid_in(mounts["/etc/vgpu-manager/config"])
        return await self.calls.bind_partition(
            register_uuid, runtime_id=container.runtime_id, pod_uid=container.pod_uid, pid=container.pid
        )

    async def ensure(
        self, manifest: Manifest, container: Container, *further: Manifest, session: int = EARLY_SESSION
    ) -> partitions.EnsurePartitionResponse:
        """Calls EnsurePartition. `mounts_of` then returns the mounts of the answer and of the CDI files."""
        shown = self._created[container.runtime_id] = self.shown(manifest, container, *further)
        answer = await self.calls.ensure(shown, session=session, runtime=self.nri.runtime)
        self._mounts[container.runtime_id] = _on_top((*shown.mounts, *answer.mounts))
        return answer

    def mounts_of(self, container: Container) -> Mapping[str, str]:
        """Host path by destination of what CDI and `ensure`'s answer mount into the container, "tmpfs" for a fresh one."""
        return self._mounts[container.runtime_id]

    def run(self, container: Container) -> None:
        """Shows the container's first process, in its cgroup and with its mounts."""
        self.host.populate(container.cgroup, [container.pid])
        self.host.show_process(container.pid, cgroup=container.cgroup, mounts=self.mounts_of(container))

    def end(self, container: Container) -> None:
        """Ends all processes of the container."""
        self.host.populate(container.cgroup, [])

    async def record_start(self, container: Container) -> None:
        await self.calls.record_start(container.runtime_id, container.pid, self.final_spec(container))

    def final_spec(self, container: Container) -> partitions.FinalSpec:
        """What nri-plugin reports at the start of a container from `create` or `ensure`."""
        return final_spec(self._created[container.runtime_id])

    async def record_pids(self, manifest: Manifest, container: Container, *pids: int) -> bool:
        """The container has exactly these processes now, and registry tells of them."""
        self.host.populate(container.cgroup, pids)
        return await self.calls.record_pids(manifest.uid, container.partition, container.runtime_id)

    async def until_trash_is_empty(self) -> None:
        async def is_empty() -> bool:
            return not any((self.node.manager_dir / "claims/.trash").iterdir())

        await polling.until(is_empty)

    def picture(self) -> dict[str, trees.Entry]:
        return trees.picture(*self.roots)


def make_bench(root: Path, *, native: Path, options: Mapping[str, str] | None = None, fixture: str = "h100x8") -> DraBench:
    """A node below `root`, a short path since sockets are made there. `options` are VGPU_* variables."""
    node = build_node(root, fixture=fixture, native=native)
    host = FakeHost(root / "host")
    (host.proc_root / "driver").symlink_to(node.proc_root / "driver")  # what the NVIDIA driver shows is in the same /proc
    claims = root / "claims"
    claims.mkdir()
    paths = StackPaths(claims=claims, nri_socket=root / "nri.sock", proc_root=host.proc_root, cgroup_root=host.cgroup_root)
    stack = make_stack(node, paths, options={"VGPU_GPU_POLL": "600", **(options or {})})  # no health check ends a fault
    dra = forked(stack.dra, native=native)
    calls = DraCalls(node.run_dir)
    return DraBench(node=node, host=host, dra=dra, calls=calls, claims=claims, nri=NriCompanion(node.run_dir))


def make_kubelet(node: Node, *, release: str = "1.36") -> Kubelet:
    timings = Timings(poll_s=0.01, backoff_s=0.05, reconnect_s=0.02, get_info_s=PATIENCE_S, notify_s=PATIENCE_S)
    return Kubelet(node.kubelet_dir, release=release, timings=timings)


def kubelet_claim(manifest: Manifest) -> Claim:
    return Claim(namespace=manifest.namespace, name=manifest.name, uid=manifest.uid)


def register_uuid_in(config_dir: str) -> str:
    """Returns the UUID with which the library registers, from the directory with a container's limits file."""
    return decode_limits(Path(config_dir, "vgpu.config").read_bytes()).register_uuid


def _minor(path: str) -> int:
    digits = path.removeprefix("/dev/nvidia")
    return int(digits) if digits.isdigit() else 255


def _on_top(mounts: Iterable[partitions.Mount]) -> dict[str, str]:
    """The source that a container sees at each place. With a slash behind its destination, a mount lies over the one without."""
    return {mount.destination.rstrip("/"): mount.source for mount in mounts}
