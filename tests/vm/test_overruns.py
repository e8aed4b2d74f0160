"""With components/stop-overruns, the kernel kills an offender and nothing else, under runc and crun. NVML is the mock."""

from pathlib import Path

import pytest

from vgpu_simulator.containerd.image import BASE_IMAGE
from vgpu_simulator.node.manifests import Share
from vgpu_simulator.pods import ContainerSpec, ContainerState
from vgpu_testkit.containerd.vgpu_node import VgpuNode, until
from vgpu_testkit.vm import services

pytestmark = pytest.mark.vm

GPU = 7
WITH_A_CHILD = ("/bin/sh", "-c", "sleep 9999 & wait")


@pytest.fixture
def specs(specs: dict[str, ContainerSpec]) -> dict[str, ContainerSpec]:
    return services.with_stop_overruns(specs)


def children_of(pid: int) -> list[int]:
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def use(node: VgpuNode, mib_by_pid: dict[int, int]) -> None:
    processes = [{"pid": pid, "used_mib": mib} for pid, mib in mib_by_pid.items()]
    node.stack.node.update_nvml(lambda state: state["gpus"][GPU].update(used_mib=sum(mib_by_pid.values()), processes=processes))


async def test_offender_without_the_library_is_killed_and_its_sidecar_and_neighbor_run_on(node: VgpuNode) -> None:
    small = await node.prepare(Share(request="gpu", device=f"vgpu-{GPU}", memory="8Gi", cores="10"), name="greedy")
    large = await node.prepare(Share(request="gpu", device=f"vgpu-{GPU}", memory="64Gi", cores="10"), name="victim")
    pod = await services.run_pod(node.cri, "greedy")
    offender = await node.cri.run_container(pod, node.spec(small, image=BASE_IMAGE, command=WITH_A_CHILD))
    sidecar = await node.cri.run_container(pod, node.spec(None, name="sidecar", image=BASE_IMAGE))
    victim = await node.cri.run_container(await services.run_pod(node.cri, "victim"), node.spec(large, image=BASE_IMAGE))
    first = (await node.cri.status(offender)).pid
    await until(lambda: children_of(first), "the offender has a child")

    async def has_exited() -> bool:
        return (await node.cri.status(offender)).state is ContainerState.EXITED

    use(node, {children_of(first)[0]: 24876, (await node.cri.status(victim)).pid: 50000})
    await until(has_exited, "the offender is killed")
    use(node, {})

    status = await node.cri.status(offender)
    assert (status.exit_code, status.reason) == (137, "Error")
    assert [(await node.cri.status(other)).state for other in (sidecar, victim)] == [ContainerState.RUNNING] * 2
    assert (await node.stack.dra.metrics())['vgpu_dra_events_total{reason="overrun_stopped"}'] == 1
