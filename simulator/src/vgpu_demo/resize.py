"""The demo's resize: an extension raises the limits of a running container, and its removal lowers them again."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

from vgpu_demo.scene import GIB, Slice
from vgpu_demo.story import DRIVER, Running, Story
from vgpu_simulator.kubelet.values import Claim
from vgpu_simulator.node.manifests import ExtensionManifest, Share

_MORE_GIB, _MORE_CORES = 8, 10


async def resize(story: Story, claims: Path) -> None:
    """Checks the limits file of the first container around a resize. `claims` is the directory from which dra-plugin reads."""
    running = story.running[0]
    (own,) = running.container.slices
    larger = replace(own, memory_bytes=own.memory_bytes + _MORE_GIB * GIB, cores_percent=own.cores_percent + _MORE_CORES)
    story.report.drill("the memory and compute of a running container are resized")
    await _show(story, running, f"{running.pod.name}/{running.container.name} has", own)
    async with extended(story, running, claims, memory_gib=_MORE_GIB, cores=_MORE_CORES):
        await _show(story, running, f"a second claim adds {_MORE_GIB} GiB and {_MORE_CORES} %", larger)
    await _show(story, running, "that claim is deleted", own)


@asynccontextmanager
async def extended(story: Story, running: Running, claims: Path, *, memory_gib: int, cores: int) -> AsyncIterator[None]:
    """Adds these amounts to the container's only share for the duration of the block."""
    pod, (own,) = running.pod, running.container.slices
    share = Share(request="more", device=f"vgpu-{own.gpu}", memory=f"{memory_gib}Gi", cores=str(cores))
    name, container = f"{pod.name}-extension", running.container.name
    manifest = ExtensionManifest(
        name=name, namespace=pod.namespace, shares=(share,), pod=pod.name, pod_uid=pod.uid, container=container
    )
    manifest.write(claims)
    extension = Claim(namespace=manifest.namespace, name=manifest.name, uid=manifest.uid)
    await story.kubelet.prepare(DRIVER, [extension])
    yield
    await story.kubelet.unprepare(DRIVER, [extension])


async def _show(story: Story, running: Running, step: str, expected: Slice) -> None:
    found = await story.read_slices(running)
    story.report.check(f"limits when {step}", expected=(expected,), seen=found)
    story.report.fact(f"{step:<36} {found[0]}, read inside container {running.id[:12]}")
