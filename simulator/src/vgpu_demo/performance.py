"""The whole story in its order, on a node with 8 H100 and the container runtime and services that the caller has."""

from __future__ import annotations

import shutil
from pathlib import Path

from vgpu_demo.picture import node_picture
from vgpu_demo.report import Report
from vgpu_demo.resize import resize
from vgpu_demo.runtimes import Stage
from vgpu_demo.scene import read_pod, read_scene
from vgpu_demo.story import DRIVER, Story
from vgpu_demo.supervisor import Supervisor
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.kubelet.values import Claim
from vgpu_simulator.node.daemons import Stack
from vgpu_simulator.node.manifests import Manifest, PodManifest, Share

_SCENE = Path(__file__).parent / "claims"
_H100_BYTES = 81559 << 20


async def perform(report: Report, *, stage: Stage, stack: Stack, supervisor: Supervisor, claims: Path) -> str:
    """Runs all steps. Returns the line that the demo ends with.

    `claims` is the directory from which dra-plugin reads claims. `supervisor` starts the services.
    """
    pods = read_scene(_SCENE)
    spare = Manifest(name="spare", shares=(Share(request="gpu", device="vgpu-2"),))
    late = PodManifest(name="late-0")
    slice_of_late = Manifest(
        name="slice", shares=(Share(request="gpu", device="vgpu-2", memory="10Gi", cores="25"),), reserved_for=(late,)
    )
    _write(claims, spare, late, slice_of_late)
    report.document["runtime"] = stage.version
    report.show(
        f"runtime: {stage.version} ({stage.isolation}); dra-plugin, nri-plugin and registry are real, kubelet is simulated\n"
    )
    report.show(node_picture(pods, gpus=8, memory_bytes=_H100_BYTES, name="NVIDIA H100 80GB HBM3 (mock)"))
    async with Kubelet(stack.node.kubelet_dir) as kubelet, supervisor:
        for daemon in stack.daemons:
            await daemon.ready()
        await kubelet.registered(DRIVER)
        story = Story(report=report, stage=stage, stack=stack, supervisor=supervisor, kubelet=kubelet)
        await story.connected()
        await story.prepare(pods)
        await story.create(pods)
        await story.inspect()
        await resize(story, claims)
        await story.kill_services(Claim(namespace=spare.namespace, name=spare.name, uid=spare.uid))
        await story.restart_in_place()
        await story.refuse_fraud()
        await story.arrive_without_nri(read_pod((late.document(), slice_of_late.document())))
        shown = await story.look()
        await story.clean_up(pods)
    report.show(f"\nwhile the pods ran, `vgpuctl top` showed on this node:\n\n{shown.rstrip()}")
    return f"demo ok: {len(story.running)} containers, runtime {stage.version}"


def _write(claims: Path, *manifests: Manifest | PodManifest) -> None:
    """Puts the scene and these manifests into the directory."""
    claims.mkdir(exist_ok=True)
    for manifest in _SCENE.glob("*.yaml"):
        shutil.copy(manifest, claims)
    for one in manifests:
        one.write(claims)
