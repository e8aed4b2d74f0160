"""Pods whose containers are too large for the list that containerd sends to a plug-in that connects."""

import pytest

from vgpu_simulator.pods import ContainerSpec
from vgpu_testkit.containerd.vgpu_node import VgpuNode, until

_MEGABYTES = {f"PART_{number}": "x" * 100_000 for number in range(18)}


@pytest.fixture(scope="module", autouse=True)
def prompt_search(services) -> None:
    watch = "vgpu_dra.peers.session_watch"
    services.dra.timers |= {f"{watch}:SEARCH_S": 0.2, f"{watch}:SessionWatch.serve.every_s": 0.2}


async def test_pod_that_prevents_nri_plugin_from_connecting_is_named(node: VgpuNode) -> None:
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
        return status == 503 and f"blocked by pod {pod.spec.uid}" in text

    async def names_the_list() -> bool:
        return "list of containers" in (await node.stack.nri.answer("/readyz"))[1]

    await until(names_the_pod, "dra-plugin names the pod")
    await until(names_the_list, "nri-plugin reports why it has no session")

    await node.cri.remove_pod(pod)
    await node.restart(node.stack.nri)
    assert await node.stack.dra.answer("/readyz") == (200, "ok\n")
