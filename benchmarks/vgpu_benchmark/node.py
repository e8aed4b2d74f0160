"""A node with eight simulated H100: our three processes are real; kubelet, the API server and the runtime are simulated.

This module has the steps that a benchmark takes, and measures no times. The simulated runtime runs no programs: its containers
are only entries in folders that look like a host's /proc and cgroups. So a thousand containers cost only what our processes do
for them.
"""

import os
import secrets
import shutil
import tempfile
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from types import TracebackType
from typing import Self

from vgpu_benchmark.shipped import shipped_environment
from vgpu_simulator.host.fake_host import FakeHost
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.kubelet.values import Claim
from vgpu_simulator.node.daemons import Daemon, StackPaths, make_stack
from vgpu_simulator.node.folders import build_node
from vgpu_simulator.node.manifests import Manifest, PodManifest, Share
from vgpu_simulator.pods import ContainerSpec, Pod, PodSpec
from vgpu_state.layout import Layout
from vgpu_testkit.api.environment import cluster_environment
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.containerd.vgpu_node import until
from vgpu_testkit.registry import calls
from vgpu_testkit.statemachine.light_runtime import LightContainer, LightRuntime

DRIVER = "manager.nvidia.com"
NODE = "node-a"
GPUS = 8
ENV = {f"USER_{number}": f"value-{number:032d}" for number in range(100)}
_SETTLED_S = 60.0  # with five hundred claims to recover on a machine that others use, too


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """A claim with the pod and the container that use it."""

    claim: Manifest
    pod: Pod
    container: LightContainer


class BenchmarkNode:
    """The node, as long as its context lasts. Our processes run only after `start`."""

    def __init__(self, native: Path) -> None:
        self._native = native
        self._stack = AsyncExitStack()
        self._drawn = 0

    async def __aenter__(self) -> Self:
        # The path must be short: the path of a unix socket has at most 107 bytes.
        root = Path(tempfile.mkdtemp(prefix="vb"))
        self._stack.callback(shutil.rmtree, root, ignore_errors=True)
        self.node = build_node(root, native=self._native)
        self.layout = Layout(PurePosixPath(self.node.manager_dir))
        self.host = FakeHost(root / "host")
        nri_socket = root / "nri" / "nri.sock"
        self.runtime = LightRuntime(root / "rt", cdi_dir=self.node.cdi_dir, nri_socket=nri_socket, host=self.host)
        await self._stack.enter_async_context(self.runtime)
        self.api = ApiServer(node=NODE)
        address = await self._stack.enter_async_context(self.api.serve())
        self.kubelet = await self._stack.enter_async_context(Kubelet(self.node.kubelet_dir))
        paths = StackPaths(
            claims=root / "none", nri_socket=nri_socket, proc_root=self.host.proc_root, cgroup_root=self.host.cgroup_root
        )
        options = cluster_environment(root, address, node=NODE) | shipped_environment(root / "shipped")
        self.services = make_stack(self.node, paths, options=options)
        self._stack.callback(self.services.stop)
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self._stack.aclose()

    async def start(self) -> None:
        """Starts our three processes. Returns when they are ready and connected to each other."""
        for service in self.services.daemons:
            service.start()
        await self.settle()

    async def settle(self) -> None:
        for service in self.services.daemons:
            await service.ready(timeout_s=_SETTLED_S)
        await until(self.services.is_synchronized, "nri-plugin's session is known to dra-plugin", timeout_s=_SETTLED_S)
        await self.kubelet.until(lambda: bool(self.kubelet.connected_endpoints(DRIVER)))

    async def restart(self, service: Daemon) -> None:
        """Ends one process with SIGTERM and starts it again. Returns when it is ready. The other processes go on."""
        service.stop()
        service.start()
        await service.ready(timeout_s=_SETTLED_S)

    def new_claim(self) -> Manifest:
        """Adds a claim for 1 GiB and 1 % of a GPU to the API server. The GPUs take turns, and 640 claims fit on the node."""
        number = self._drawn
        self._drawn += 1
        share = Share(request="gpu", device=f"vgpu-{number % GPUS}", cores="1", memory="1Gi")
        name = f"claim-{number}"
        claim = Manifest(name=name, shares=(share,), pool=NODE, reserved_for=(PodManifest(name=name),))
        self.api.claims.put(claim.document())
        return claim

    async def prepare(self, *claims: Manifest) -> None:
        await self.kubelet.prepare(DRIVER, [kubelet_claim(claim) for claim in claims])

    async def unprepare(self, *claims: Manifest) -> None:
        await self.kubelet.unprepare(DRIVER, [kubelet_claim(claim) for claim in claims])
        for claim in claims:
            del self.api.claims.stored[claim.namespace, claim.name]

    async def create(self, claim: Manifest) -> Workload:
        """Creates a container that uses all requests of the claim, in a pod of its own. It does not start the container."""
        pod = Pod(id=secrets.token_hex(32), spec=PodSpec(name=claim.name, namespace="research", uid=claim.reserved_for[0].uid))
        spec = ContainerSpec(env=ENV, cdi_devices=tuple(self.kubelet.container_cdi_ids(claim.uid, None)))
        return Workload(claim=claim, pod=pod, container=await self.runtime.create(pod, spec))

    async def create_other(self) -> LightContainer:
        """Creates a container without a claim."""
        return await self.runtime.create(new_pod("other"), ContainerSpec(env=ENV))

    def enter(self, workload: Workload) -> None:
        """Makes the simulated host show this process as a process of the container."""
        self.runtime.run_process(workload.container, os.getpid())

    def leave(self, workload: Workload) -> None:
        self.runtime.end_process(workload.container, os.getpid())

    async def register(self, workload: Workload) -> None:
        """Registers this process, as the enforcement library does. Call `enter` first."""
        directory = workload.container.source_of("/etc/vgpu-manager/registry")
        await calls.register_in(directory, pod_uid=workload.pod.spec.uid, container=workload.container.spec.name)

    async def remove(self, container: LightContainer) -> None:
        await self.runtime.end(container)
        await self.runtime.remove(container)

    async def run_many(self, count: int) -> list[Workload]:
        """Prepares `count` claims, and starts a container for each."""
        workloads = []
        for _ in range(count):
            claim = self.new_claim()
            await self.prepare(claim)
            workload = await self.create(claim)
            await self.runtime.start(workload.container)
            workloads.append(workload)
        return workloads

    def claim_files(self, claim: Manifest) -> Sequence[os.stat_result]:
        """All files and directories of a claim on the disk. Its CDI devices are in a shared spec."""
        folder = Path(self.layout.root) / "claims" / claim.uid
        found = [folder, *folder.rglob("*")]
        return [path.lstat() for path in found]

    @property
    def registration_socket(self) -> Path:
        """Where kubelet calls GetInfo."""
        return next(self.node.kubelet_dir.glob("plugins_registry/*.sock"))


def kubelet_claim(claim: Manifest) -> Claim:
    return Claim(namespace=claim.namespace, name=claim.name, uid=claim.uid)


def new_pod(name: str) -> Pod:
    return Pod(id=secrets.token_hex(32), spec=PodSpec(name=name, namespace="research"))
