"""Chooses and starts the container runtime of the demo: real containerd if it can run here, else a simulated runtime."""

import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.containerd.daemon import Containerd, find_containerds
from vgpu_simulator.node.folders import Node
from vgpu_simulator.oci import documents
from vgpu_simulator.pods import ContainerSpec, ExecResult, Pod, PodSpec
from vgpu_simulator.runtime.images import glibc_files
from vgpu_simulator.runtime.mount_tree import PATH_LIBRARY
from vgpu_simulator.runtime.runtime import StandInRuntime

IMAGE = "localhost/vgpu/demo:1"
STAND_IN = "stand-in"


class BadChoice(Exception):
    """Raised when DEMO_RUNTIME names a runtime that cannot run here."""


class Runtime(Protocol):
    """What the demo needs of a container runtime. kubelet needs the same."""

    async def run_pod(self, spec: PodSpec) -> Pod: ...
    async def create_container(self, pod: Pod, spec: ContainerSpec) -> str: ...
    async def start(self, container_id: str) -> None: ...
    async def exec(self, container_id: str, *command: str) -> ExecResult: ...
    async def stop(self, container_id: str) -> None: ...
    async def remove(self, container_id: str) -> None: ...
    async def remove_pod(self, pod: Pod) -> None: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """A running container runtime, and the paths by which our services find it and its containers."""

    runtime: Runtime
    version: str
    isolation: str
    nri_socket: Path
    proc_root: Path
    cgroup_root: Path


def choose(wanted: str) -> str:
    """The runtime to use: "containerd-<release>" or "stand-in". An empty `wanted` chooses the newest containerd, if one can run.

    Raises:
        BadChoice: the wanted runtime is not installed, or needs root.
    """
    installed = [f"containerd-{release}" for release in find_containerds()] if os.geteuid() == 0 else []
    if not wanted:
        return next((c for c in ("containerd-2", "containerd-1.7", "containerd-path") if c in installed), STAND_IN)
    if wanted == "containerd" and installed:
        return choose("")
    if wanted != STAND_IN and wanted not in installed:
        known = ", ".join([*installed, STAND_IN])
        raise BadChoice(
            f"DEMO_RUNTIME={wanted} cannot run here; choose one of: {known}. containerd needs root, and `make containerd` first"
        )
    return wanted


@asynccontextmanager
async def open_stage(choice: str, root: Path, node: Node, native: Path) -> AsyncIterator[Stage]:
    """Starts the chosen runtime, and stops it when the context ends. Its image has the programs that the demo runs."""
    programs = {f"/bin/{name}": native / name for name in ("read-limits", "cuda-shell")}
    programs |= glibc_files(native / "cuda-shell")
    if choice == STAND_IN:
        nri_socket = root / "runtime" / "nri.sock"
        stand_in = StandInRuntime(
            root / "runtime", cdi_dir=node.cdi_dir, nri_socket=nri_socket, node_lookup=documents.numbers_of_stand_in
        )
        stand_in.images.add(IMAGE, files=programs | {PATH_LIBRARY: native / Path(PATH_LIBRARY).name})
        async with stand_in as runtime:
            yield Stage(
                runtime=runtime,
                version=await runtime.version(),
                isolation=runtime.isolation,
                nri_socket=nri_socket,
                proc_root=runtime.proc_root,
                cgroup_root=runtime.cgroup_root,
            )
        return
    containerd = Containerd(find_containerds()[choice.removeprefix("containerd-")], root / "ctd", cdi_dir=node.cdi_dir)
    stop: Callable[[], None] = containerd.stop
    try:
        containerd.start()
        archive = root / "image.tar"
        image.write_image(archive, name=IMAGE, files=programs)
        containerd.import_image(archive)
        async with Cri(containerd.socket) as cri:
            yield Stage(
                runtime=cri,
                version=containerd.version_text,
                isolation="runc",
                nri_socket=containerd.nri_socket,
                proc_root=Path("/proc"),
                cgroup_root=Path("/sys/fs/cgroup"),
            )
    finally:
        stop()
