"""The monitor alone on a node that another project's device plugin serves."""

from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator import polling
from vgpu_simulator.kubelet.pod_resources import KubeletPod
from vgpu_simulator.node.daemons import Daemon
from vgpu_state.usage import NodeUsage, decode_usage
from vgpu_testkit.dra.bench import Container, DraBench

GPU5 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005"
SOLVE = Container(name="solve")


async def until_containers(monitor: Daemon, count: int) -> NodeUsage:
    """Returns the first usage that has this many containers, and no unknown source."""
    usages: list[NodeUsage] = []

    async def is_shown() -> bool:
        usages.append(decode_usage((await monitor.answer("/usage"))[1].encode()))
        return bool(usages[-1].gpus) and len(usages[-1].containers) == count and usages[-1].unknown == ()

    await polling.until(is_shown)
    return usages[-1]


def start_plain_pod(bench: DraBench, monitor: Daemon) -> None:
    assert bench.kubelet is not None
    devices = {"nvidia.com/gpu": (GPU5,)}
    bench.kubelet.pod_resources.note(
        KubeletPod(namespace="team", name="solver", containers={"solve": ()}, plugin_devices=devices)
    )
    bench.host.show_process(SOLVE.pid, cgroup=SOLVE.cgroup)
    link = Path(monitor.environment["VGPU_CONTAINER_LOGS"], f"solver_team_solve-{SOLVE.runtime_id}.log")
    link.symlink_to(f"/var/log/pods/team_solver_{SOLVE.pod_uid}/solve/0.log")

    def compute(state: dict[str, Any]) -> None:
        state["gpus"][5]["processes"] = [{"pid": SOLVE.pid, "used_mib": 1024, "sm_percent": 90}]

    bench.node.update_nvml(compute)


@pytest.mark.parametrize("was_in_pool", [False, True])
async def test_plain_pod_is_measured_without_a_list(bench: DraBench, monitor: Daemon, was_in_pool: bool) -> None:
    await bench.start()
    bench.dra.kill()
    if not was_in_pool:
        (bench.node.manager_dir / "health.json").unlink()
    assert bench.kubelet is not None
    kubelet = bench.kubelet.pod_resources
    kubelet.allocatable["nvidia.com/gpu"], kubelet.calls, kubelet.lists = (GPU5,), 0, 0
    monitor.start()
    await monitor.ready()
    await until_containers(monitor, 0)

    start_plain_pod(bench, monitor)

    (container,) = (await until_containers(monitor, 1)).containers
    assert (container.pod, container.parts[0].device, container.parts[0].resource) == ("solver", GPU5, "nvidia.com/gpu")
    samples = await monitor.metrics()
    assert {value for name, value in samples.items() if name.startswith("vgpu_monitor_source_up")} == {1}
    assert any(name.startswith("vgpu_gpu_healthy") for name in samples) == was_in_pool

    bench.host.remove_process(SOLVE.pid)  # kubelet still has the finished pod with its GPU, and the link to its log.

    assert (await until_containers(monitor, 0)).gpus[5].memory_given_bytes == 0
    assert (kubelet.calls, kubelet.lists) == (1, 0)
