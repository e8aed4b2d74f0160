"""A hostile pod with a share, and a neighbour that starts containers beside it."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.daemon import Containerd
from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.pods import Mount
from vgpu_testkit.containerd.vgpu_node import VgpuNode
from vgpu_testkit.faults.floods import FLOODS

Attack = Callable[[VgpuNode, Manifest], AbstractAsyncContextManager[None]]

_IMAGE = "localhost/vgpu/hostile:1"
_SOCKET = "/etc/vgpu-manager/registry/socket.sock"
_KEPT = 64
_VOLUMES = 1950
_VARIABLE_BYTES, _VARIABLES = 120_000, 15  # 1.8 MB in all; the kernel takes 128 KiB for one
_ANNOTATIONS_BYTES = 250_000  # Kubernetes allows 256 KiB


def import_image(containerd: Containerd, native: Path, archive: Path) -> None:
    """Busybox with `flood` and what it sends."""
    contents = {f"/floods/{name.replace(' ', '-')}": flood() for name, flood in FLOODS.items()}
    image.write_image(archive, name=_IMAGE, files={"/bin/flood": native / "flood", **contents})
    containerd.import_image(archive)
    archive.unlink()


async def live(node: VgpuNode, claim: Manifest) -> None:
    """A pod of the neighbour, from its start to its end.

    Raises:
        AssertionError: its container has other limits than its claim, or cannot register.
    """
    pod = await node.run_pod("neighbour")
    container = await node.cri.run_container(pod, node.spec(claim))
    registered = await node.register(container, pod_uid=pod.spec.uid)
    assert registered.exit_code == 0, registered.stderr
    (limits,) = (await node.slices(container)).values()
    assert (limits.memory_bytes, limits.cores_percent) == (8 << 30, 50)
    await node.cri.remove_pod(pod)


@asynccontextmanager
async def _flood(node: VgpuNode, claim: Manifest, *, name: str) -> AsyncIterator[None]:
    """A container with a share sends it on its registration socket, as fast as it can."""
    pod = await node.run_pod("hostile")
    command = ("/bin/flood", _SOCKET, f"/floods/{name.replace(' ', '-')}", str(_KEPT))
    await node.cri.run_container(pod, node.spec(claim, image=_IMAGE, command=command))
    yield


@asynccontextmanager
async def _containers(node: VgpuNode, claim: Manifest, *, has_share: bool, asked: Mapping[str, Any]) -> AsyncIterator[None]:
    """A pod whose containers start again and again. `asked` are fields of ContainerSpec."""
    pod = await node.run_pod("hostile")

    begun, over = asyncio.Event(), asyncio.Event()

    async def restart() -> None:
        attempt = 0
        while not over.is_set():
            spec = node.spec(claim if has_share else None, attempt=attempt, **asked)
            container = await node.cri.run_container(pod, spec)
            begun.set()
            await node.cri.remove(container)
            attempt += 1

    restarting = asyncio.create_task(restart())
    restarting.add_done_callback(lambda _: begun.set())
    await begun.wait()
    assert not restarting.done(), restarting.exception()
    yield
    over.set()
    await restarting


_ENVIRONMENT = {f"LARGE_{n}": "x" * _VARIABLE_BYTES for n in range(_VARIABLES)}
_ANNOTATIONS = {f"hostile/{n}": "x" * 1000 for n in range(_ANNOTATIONS_BYTES // 1000)}
_MOUNTS = tuple(Mount(f"/volumes/{n}", "/srv", readonly=True) for n in range(_VOLUMES))

ATTACKS: Mapping[str, Attack] = {
    **{f"flood of {name}": partial(_flood, name=name) for name in FLOODS},
    "1950 volumes": partial(_containers, has_share=True, asked={"mounts": _MOUNTS}),
    "1.8 MB of environment": partial(_containers, has_share=True, asked={"env": _ENVIRONMENT}),
    "1.8 MB of environment, no GPU": partial(_containers, has_share=False, asked={"env": _ENVIRONMENT}),
    "250 KB of annotations": partial(_containers, has_share=True, asked={"annotations": _ANNOTATIONS}),
}
