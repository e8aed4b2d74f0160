"""Pods whose containers are too large for the list that containerd sends to a plug-in that connects."""

from __future__ import annotations

from vgpu_testkit.containerd.vgpu_node import VgpuNode, until
from vgpu_testkit.pods import ContainerSpec

_MEGABYTES = {f"PART_{number}": "x" * 100_000 for number in range(18)}


async def test_pod_that_keeps_nri_plugin_away_is_named(node: VgpuNode) -> None:
    """containerd 1.7 sends a list of up to 16 MiB, and 2 closes the connection of each plug-in until the pod is gone."""
    pod = await node.run_pod("without-gpu")
    for number in range(3):
        await node.cri.run_container(pod, ContainerSpec(name=f"large-{number}", env=_MEGABYTES))
    node.stack.nri.kill()
    node.stack.nri.start()
    if " 1.7" in await node.cri.version():
        await node.settle()
        return

    async def names_the_pod() -> bool:
        status, text = await node.stack.dra.answer("/readyz")
        return status == 503 and f"NRI synchronization is blocked by pod {pod.spec.uid}, whose containers have megabytes" in text

    await until(names_the_pod, "dra-plugin names the pod", timeout_s=60)
    _, text = await node.stack.nri.answer("/readyz")
    assert "the runtime closed the connection before it had sent its list of containers; see the runtime's log" in text

    await node.cri.remove_pod(pod)
    await node.restart(node.stack.nri)
    assert await node.stack.dra.answer("/readyz") == (200, "ok\n")
