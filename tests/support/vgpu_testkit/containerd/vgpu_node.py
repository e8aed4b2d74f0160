"""A node with real containerd, our three services and a stand-in kubelet, on which tests prepare claims and run containers.

Owns the steps that every such test takes. All tests of a module share the services. `open_node` brings them to rest before a
test and removes what the test left.
"""

import asyncio
import json
import os
import signal
import time
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.containerd.process import RuntimeProcess
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.kubelet.values import Claim
from vgpu_simulator.node.daemons import Daemon, Stack
from vgpu_simulator.node.manifests import Consumer, Manifest, PodManifest, Share
from vgpu_simulator.pods import ContainerSpec, ExecResult, Pod, PodSpec
from vgpu_simulator.polling import PATIENCE_S
from vgpu_simulator.runtime.images import glibc_files
from vgpu_state.container_abi import Library
from vgpu_state.files.pids import decode_pids
from vgpu_testkit.node import cdi_specs, external_library

DRIVER = "manager.nvidia.com"
IMAGE = "localhost/vgpu/demo:1"
NAMESPACE = "research"

_CLIENT = "/bin/device-client"
_SOCKET = "/etc/vgpu-manager/registry/socket.sock"
_POLL_S = 0.02


def import_demo_image(containerd: RuntimeProcess, native: Path, archive: Path) -> None:
    """Imports busybox with glibc, `cuda-shell`, `read-limits`, which prints the mounted limits file, and upstream's client."""
    files = glibc_files(native / "cuda-shell") | {"/usr/bin/true": Path("/usr/bin/true")}
    files |= {f"/bin/{name}": native / name for name in ("read-limits", "cuda-shell")}
    files[_CLIENT] = external_library.folder() / "device-client"
    # The PATH of the images is /bin, and the driver's program is mounted where it is on a node.
    image.write_image(archive, name=IMAGE, files=files, links={"/bin/nvidia-smi": "/usr/bin/nvidia-smi"})
    containerd.import_image(archive)
    archive.unlink()


@dataclass(frozen=True, slots=True, kw_only=True)
class Slice:
    """What a container may use of one GPU, as the library would read it; None is "no limit"."""

    memory_bytes: int | None
    cores_percent: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class VgpuNode:
    """The node during one test."""

    stack: Stack
    containerd: RuntimeProcess
    kubelet: Kubelet
    cri: Cri
    manifests: Path

    async def prepare(self, *shares: Share, name: str = "slice", pods: tuple[PodManifest, ...] = ()) -> Manifest:
        """A claim of these shares, allocated, reserved for the pods and prepared."""
        manifest = Manifest(name=name, shares=shares, namespace=NAMESPACE, reserved_for=pods)
        for pod in pods:
            pod.write(self.manifests)
        manifest.write(self.manifests)
        await self.kubelet.prepare(DRIVER, [_claim(manifest)])
        return manifest

    async def unprepare(self, claim: Manifest) -> None:
        await self.kubelet.unprepare(DRIVER, [_claim(claim)])

    async def run_pod(self, name: str = "pod", **asked: Any) -> Pod:
        """A pod in the claims' namespace; `asked` are fields of PodSpec."""
        return await self.cri.run_pod(PodSpec(name=name, **{"namespace": NAMESPACE, **asked}))

    async def run(self, pod: PodManifest) -> Pod:
        """The pod of that manifest, without its containers."""
        return await self.run_pod(pod.name, uid=pod.uid)

    async def run_declared_pod(self, name: str, *, container: str = "main", **asked: Any) -> Pod:
        """Like `run_pod`, but dra-plugin can read the pod's spec, which has one container without a claim."""
        manifest = PodManifest(name=name, containers=(Consumer(name=container, uses={}),))
        manifest.write(self.manifests)
        return await self.run_pod(name, uid=manifest.uid, **asked)

    def spec(self, claim: Manifest | None, *requests: str, **asked: Any) -> ContainerSpec:
        """A container that references those requests of the claim, none meaning all; `asked` are fields of ContainerSpec."""
        cdi_ids = () if claim is None else self.kubelet.container_cdi_ids(claim.uid, requests or None)
        return ContainerSpec(**{"image": IMAGE, "cdi_devices": tuple(cdi_ids), **asked})

    def grant_env(self, claim: Manifest, request: str) -> dict[str, str]:
        """The grant of a request: the env entries that the CDI file gives to its containers."""
        devices = cdi_specs.devices(self.stack.node.cdi_dir, claim.uid)
        entries = [entry for device in devices for entry in device["containerEdits"]["env"]]
        shown = [entry for entry in entries if entry.startswith("VGPU_GRANT_") and f"/{request}/" in entry]
        return dict(entry.split("=", 1) for entry in shown)

    def partition(self, claim: Manifest, pod: Pod, container: str = "main") -> Path:
        """The host's directory of a container's private state."""
        return self._folder(claim) / f"{pod.spec.uid}_{container}"

    def partitions(self, claim: Manifest) -> list[str]:
        """The directories of the claim's partitions, unfinished ones included."""
        return sorted(entry.name for entry in self._folder(claim).iterdir() if entry.is_dir())

    def sole_partition(self, claim: Manifest) -> Path:
        """The host's directory of the only partition that the claim has, however it was assigned."""
        (name,) = self.partitions(claim)
        return self._folder(claim) / name

    def record(self, claim: Manifest) -> dict[str, Any]:
        """What the claim's record says."""
        payload: dict[str, Any] = json.loads((self._folder(claim) / "claim.json").read_text())["payload"]
        return payload

    def binding(self, claim: Manifest) -> dict[str, Any] | None:
        """Returns the binding of the claim's only partition, or None if it has no holder."""
        path = self.sole_partition(claim) / "binding.json"
        return json.loads(path.read_text()) if path.exists() else None

    def recorded_pids(self, claim: Manifest, pod: Pod, container: str = "main") -> list[int]:
        """The PID list as the host has it."""
        return list(decode_pids((self.partition(claim, pod, container) / "config/pids.config").read_bytes()))

    async def limits(self, container_id: str) -> dict[str, Any]:
        """What a program in the container reads from the mounted limits file.

        Raises:
            AssertionError: it cannot.
        """
        seen = await self.cri.exec(container_id, "/bin/read-limits")
        assert seen.exit_code == 0, seen.stderr
        shown: dict[str, Any] = json.loads(seen.stdout)
        return shown

    async def slices(self, container_id: str) -> dict[int, Slice]:
        """The container's slices by the GPU's index, as a program in it reads them."""
        return {device["index"]: _slice(device) for device in (await self.limits(container_id))["devices"]}

    async def mount_points(self, container_id: str) -> list[str]:
        """Where something is mounted in the container, each place as often as there are mounts on it."""
        pid = (await self.cri.status(container_id)).pid
        return [line.split()[4] for line in _lines(f"/proc/{pid}/mountinfo")]

    async def load_library(self, container_id: str) -> ExecResult:
        """Runs a CUDA program that creates a context and exits. The library registers it, or it exits with 1."""
        return await self.cri.exec(container_id, "/bin/cuda-shell", timeout_s=30)

    async def register(
        self, container_id: str, *, pod_uid: str = "", container: str = "main", register_uuid: str = ""
    ) -> ExecResult:
        """Runs device-client in the container, as the external library would, with those words."""
        names = ("--pod-uid", pod_uid, "--container-name", container, "--register-uuid", register_uuid)
        return await self.cri.exec(container_id, _CLIENT, "--address", _SOCKET, *names, timeout_s=30)

    async def settle(self) -> None:
        """Returns when every service is ready and nri-plugin has told dra-plugin which containers live."""
        for daemon in self.stack.daemons:
            await daemon.ready()
        await until(self.stack.is_synchronized, "nri-plugin's session is known to dra-plugin")

    def _folder(self, claim: Manifest) -> Path:
        return self.stack.node.manager_dir / "claims" / claim.uid

    async def restart(self, *daemons: Daemon) -> None:
        """Ends services by SIGKILL, starts them again, and returns when the node has settled."""
        for daemon in daemons:
            daemon.kill()
        for daemon in daemons:
            daemon.start()
        await self.settle()
        if self.stack.has_nri and self.stack.nri in daemons:
            await until(self._has_counted, "nri-plugin has the response to its Synchronize")

    async def switch_library(self, library: Library) -> None:
        """Restarts dra-plugin with this library. The files of the external one stay on the node."""
        if library is Library.EXTERNAL:
            external_library.install(self.stack.node.manager_dir)
        self.stack.dra.environment["VGPU_LIBRARY"] = library.value
        await self.restart(self.stack.dra)

    async def _has_counted(self) -> bool:
        return 'vgpu_nri_synchronize_containers{kind="reported"}' in await self.stack.nri.metrics()


async def until(holds: Callable[[], Any], what: str, *, timeout_s: float = PATIENCE_S) -> None:
    """Returns when `holds` answers true; it may be a coroutine function, whose lost connections count as false.

    Raises:
        TimeoutError: it did not within `timeout_s`; says `what`.
    """
    deadline = time.monotonic() + timeout_s
    while time.monotonic() < deadline:
        with suppress(OSError):
            answer = holds()
            if await answer if asyncio.iscoroutine(answer) else answer:
                return
        await asyncio.sleep(_POLL_S)
    raise TimeoutError(f"not within {timeout_s:g} s: {what}")


def by_all_pids(processes: Iterable[int]) -> list[int]:
    """The PIDs that these processes of containers have on the host and in their container, ascending."""
    named = {pid for process in processes for line in _lines(f"/proc/{process}/status") if line.startswith("NSpid:")
             for pid in map(int, line.split()[1:])}  # fmt: skip
    return sorted(named)


def freeze(daemon: Daemon) -> None:
    """Hangs the process until `thaw`."""
    os.kill(daemon.pid, signal.SIGSTOP)


def thaw(daemon: Daemon) -> None:
    """Ends the hang. Does nothing where the process runs, or is gone."""
    if daemon.process is not None and daemon.process.poll() is None:
        os.kill(daemon.pid, signal.SIGCONT)


@asynccontextmanager
async def open_node(stack: Stack, containerd: RuntimeProcess, manifests: Path) -> AsyncIterator[VgpuNode]:
    """The node, settled; afterwards its pods and claims are gone.

    Raises:
        AssertionError: something of a claim was left on disk after Unprepare.
    """
    _start(stack.daemons)
    async with Kubelet(stack.node.kubelet_dir) as kubelet:
        await kubelet.registered(DRIVER)
        async with Cri(containerd.socket) as cri:
            node = VgpuNode(stack=stack, containerd=containerd, kubelet=kubelet, cri=cri, manifests=manifests)
            await node.settle()
            yield node
        for daemon in stack.daemons:
            thaw(daemon)
        containerd.start()
        _start(stack.daemons)
        await node.settle()
        async with Cri(containerd.socket) as cri:
            await cri.wipe()
        await _unprepare_all(stack, kubelet, manifests)
        assert leftovers(stack) == []


def leftovers(stack: Stack) -> list[str]:
    """The directories and CDI files of claims that are on disk."""
    directories = (entry for entry in (stack.node.manager_dir / "claims").iterdir() if not entry.name.startswith("."))
    specs = stack.node.cdi_dir.glob("*manager.nvidia.com*")
    return sorted(path.name for path in (*directories, *specs))


def _lines(path: str) -> list[str]:
    return Path(path).read_text().splitlines()


def _start(daemons: Iterable[Daemon]) -> None:
    for daemon in daemons:
        if daemon.process is None or daemon.process.poll() is not None:
            daemon.start()


async def _unprepare_all(stack: Stack, kubelet: Kubelet, manifests: Path) -> None:
    prepared = await stack.dra.debug("claims")
    if claims := [claim for claim in _take_manifests(manifests) if claim.uid in prepared]:
        await kubelet.unprepare(DRIVER, claims)


def _take_manifests(manifests: Path) -> list[Claim]:
    """The claims whose manifests lie in the folder. Removes all manifests, those of pods too."""
    claims = []
    for path in sorted(manifests.glob("*.json")):
        document = json.loads(path.read_text())
        about = document["metadata"]
        if document["kind"] == "ResourceClaim":
            claims.append(Claim(namespace=about["namespace"], name=about["name"], uid=about["uid"]))
        path.unlink()
    return claims


def _claim(manifest: Manifest) -> Claim:
    return Claim(namespace=manifest.namespace, name=manifest.name, uid=manifest.uid)


def _slice(device: dict[str, Any]) -> Slice:
    return Slice(
        memory_bytes=device["total_memory"] if device["memory_limit"] else None,
        cores_percent=device["hard_core"] if device["core_limit"] else None,
    )
