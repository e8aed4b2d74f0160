"""The demo's resize: an extension raises the limits of a running container, and its removal lowers them again."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from vgpu_demo.scene import GIB, Slice
from vgpu_demo.story import DRIVER, Running, Story
from vgpu_simulator.kubelet.values import Claim
from vgpu_simulator.node.manifests import ExtensionManifest, Share

_MORE_GIB, _MORE_CORES = 8, 10


async def resize(story: Story, claims: Path) -> None:
    """`claims` is the directory from which dra-plugin reads claims."""
    report, one = story.report, story.running[0]
    (own,) = one.container.slices
    larger = replace(own, memory_bytes=own.memory_bytes + _MORE_GIB * GIB, cores_percent=own.cores_percent + _MORE_CORES)
    report.chapter("a running container is resized, as by `kubectl vgpu resize`")
    await _show(story, one, f"{one.pod.name}/{one.container.name} has", own)
    extension = _write_extension(one, own.gpu, claims)
    await story.kubelet.prepare(DRIVER, [extension])
    await _show(story, one, f"a second claim adds {_MORE_GIB} GiB and {_MORE_CORES} %", larger)
    await story.kubelet.unprepare(DRIVER, [extension])
    await _show(story, one, "that claim is deleted", own)


async def _show(story: Story, one: Running, step: str, expected: Slice) -> None:
    found = await story.read_slices(one)
    story.report.check(f"limits when {step}", expected=(expected,), seen=found)
    story.report.fact(f"{step:<36} {found[0]}, read inside container {one.id[:12]}")


def _write_extension(one: Running, gpu: int, claims: Path) -> Claim:
    share = Share(request="more", device=f"vgpu-{gpu}", memory=f"{_MORE_GIB}Gi", cores=str(_MORE_CORES))
    pod = one.pod
    manifest = ExtensionManifest(
        name="extension", namespace=pod.namespace, shares=(share,), pod=pod.name, pod_uid=pod.uid, container=one.container.name
    )
    manifest.write(claims)
    return Claim(namespace=manifest.namespace, name=manifest.name, uid=manifest.uid)
