"""The external library is installed from vgpu-manager's image as it is. An update or a switch harms no running container."""

import asyncio
import hashlib
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_dra.library.builtin_files import built_folder
from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.daemon import Containerd
from vgpu_simulator.node.daemons import Stack
from vgpu_simulator.node.manifests import Consumer, PodManifest, Share
from vgpu_simulator.pods import ContainerSpec, ContainerState, Pod
from vgpu_state.container_abi import Library
from vgpu_testkit.containerd.vgpu_node import VgpuNode, until
from vgpu_testkit.node import external_library, ways
from vgpu_testkit.reach import deployed

_SUMS = "md5sum /etc/ld.so.preload /etc/vgpu-manager/driver/libvgpu-control.so /etc/vgpu-manager/registry/device-client"


@pytest.fixture(scope="module")
def services(services: Stack, containerd_process: Containerd) -> Stack:
    """Without NRI a container is checked when it registers, which may be long after an update."""
    return ways.set_up(services, containerd_process, ways.WITHOUT_NRI)


async def _install(node: VgpuNode, archive: Path, *, build: int) -> None:
    """Runs the container `library-set` on an image that is laid out like vgpu-manager's, then the installer as a process.

    That image has its shell in /busybox and no /bin/sh. Each build of it has other files under the same names.
    """
    names = {"libvgpu-control.so": "driver/libvgpu-control.so.v1.0.0", "device-client": "registry/device-client"}
    files = ("libvgpu-control.so", "ld.so.preload", "device-client")
    installed = {f"/installed/{names.get(f, f)}": (external_library.folder() / f).read_bytes() + b"\n" * build for f in files}
    spec = deployed.library_set(node.stack.node.root)
    spec = replace(spec, image=f"localhost/{spec.image}")
    image.write_image(archive, name=spec.image, files=installed, commands="busybox")
    node.containerd.import_image(archive)
    pod = await node.run_pod(f"installer-{build}")
    assert await _outcome(node, pod, spec) == (0, "")
    staged = node.stack.node.root / "empty/staged"
    command = (sys.executable, "-m", "vgpu_dra.library.install", staged, node.stack.node.manager_dir)
    installer = await asyncio.create_subprocess_exec(*command)
    assert await installer.wait() == 0


async def _outcome(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> tuple[int, str]:
    """The exit status of a container that ends by itself, and what it wrote."""
    container = await node.cri.run_container(pod, spec)

    async def has_ended() -> bool:
        return (await node.cri.status(container)).state is ContainerState.EXITED

    await until(has_ended, f"container {spec.name} has ended")
    return (await node.cri.status(container)).exit_code, node.cri.log_of(pod, spec)


@pytest.mark.usefixtures("external")
async def test_update_of_the_library_reaches_new_containers_and_harms_no_running_one(node: VgpuNode, tmp_path: Path) -> None:
    pods = [PodManifest(name=name, containers=(Consumer(uses={name: ()}),)) for name in ("before", "after")]
    claims = [await node.prepare(Share(request="gpu", device="vgpu-5"), name=pod.name, pods=(pod,)) for pod in pods]
    await _install(node, tmp_path / "image.tar", build=1)
    before = await node.cri.run_container(await node.run(pods[0]), node.spec(claims[0]))
    first = await node.cri.sh(before, _SUMS)

    await _install(node, tmp_path / "image.tar", build=2)

    after = await node.cri.run_container(await node.run(pods[1]), node.spec(claims[1]))
    assert await node.cri.sh(before, _SUMS) == first
    assert set((await node.cri.sh(after, _SUMS)).split()[::2]).isdisjoint(first.split()[::2])
    for container in (before, after):
        assert await node.cri.sh(container, "echo total | cuda-shell") == "8192\n"


async def test_containers_keep_their_library_and_their_limit_through_a_switch_and_back(node: VgpuNode) -> None:
    builtin, external = (built_folder() / "libvgpu-control.so").read_bytes(), external_library.library()
    containers = []

    for name, library in (("first", Library.BUILTIN), ("second", Library.EXTERNAL), ("third", Library.BUILTIN)):
        await node.switch_library(library)
        pod = PodManifest(name=name, containers=(Consumer(uses={name: ()}),))
        claim = await node.prepare(Share(request="gpu", device="vgpu-5", cores="10", memory="4Gi"), name=name, pods=(pod,))
        containers.append(await node.cri.run_container(await node.run(pod), node.spec(claim)))
        for container in containers:
            assert await node.cri.sh(container, "echo fill | cuda-shell") == "3584\n"

    sums = [await node.cri.sh(container, "sha256sum </etc/vgpu-manager/driver/libvgpu-control.so") for container in containers]
    assert sums == [f"{hashlib.sha256(content).hexdigest()}  -\n" for content in (builtin, external, builtin)]
