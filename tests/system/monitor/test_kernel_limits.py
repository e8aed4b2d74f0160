"""The monitor reports the memory limits that a real dra-plugin sets in the cgroup controller dmem."""

from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon
from vgpu_state.usage import DeviceUsage, decode_usage
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu, kubelet_claim
from vgpu_testkit.dra.driver_limits import GATE, install_driver, memory_only, start
from vgpu_testkit.dra.extensions import extension

GIB = 1 << 30
TRAIN = Container()
GPU5 = "nvidia/00000000:C3:00.0/vidmem"


async def until_reported(monitor: Daemon, *expected: tuple[str, int | None, int, int]) -> list[DeviceUsage]:
    """The parts, once each has this state, and this limit, expected limit and usage in GiB."""
    parts: list[DeviceUsage] = []

    def summary(part: DeviceUsage) -> tuple[object, ...]:
        amounts = part.driver_memory_limit_bytes, part.driver_memory_expected_limit_bytes, part.driver_memory_used_bytes
        return part.driver_memory_limit_state, *(amount and amount / GIB for amount in amounts)

    async def is_reported() -> bool:
        _, document = await monitor.answer("/usage")
        parts[:] = [part for container in decode_usage(document.encode()).containers for part in container.parts]
        return tuple(summary(part) for part in parts if part.driver_memory_limit_state) == expected

    await polling.until(is_reported)
    return parts


@pytest.mark.parametrize(("is_memory_only", "compute_percent"), [(False, 50), (True, None)])
async def test_kernel_limit_is_reported_through_a_resize_a_loss_and_the_exit(
    bench: DraBench, monitor: Daemon, native: Path, is_memory_only: bool, compute_percent: int | None
) -> None:
    own, more = (memory_only(claim) if is_memory_only else claim for claim in (half_a_gpu(), extension()))
    for claim in (own, more):
        claim.write(bench.claims)
    bench.dra.environment["VGPU_FEATURE_GATES"] = GATE
    kernel, regions = install_driver(bench, native)
    await bench.start()
    await bench.prepare(own)
    await start(bench, kernel, own, TRAIN)
    monitor.start()
    await monitor.ready()

    (part,) = await until_reported(monitor, ("ok", 8, 8, 0))
    assert (part.is_memory_only, part.compute_limit_percent) == (is_memory_only, compute_percent)

    await bench.prepare(more)
    kernel.use(TRAIN.cgroup, GPU5, 9 * GIB)
    await until_reported(monitor, ("ok", 12, 12, 9))

    await bench.unprepare_answers(kubelet_claim(more))
    bench.dra.kill()
    with (bench.host.cgroup_root / TRAIN.cgroup[1:] / "dmem.max").open("a") as file:
        file.write(f"{GPU5} {9 * GIB}\n")  # as up to Linux 7.2: a plain file has accepted the limit below the usage
    await until_reported(monitor, ("shrinking", 9, 8, 9))

    kernel.register(*regions)
    await until_reported(monitor, ("missing", None, 8, 0))

    bench.end(TRAIN)
    await until_reported(monitor)
    assert (await monitor.metrics())['vgpu_monitor_source_up{source="driver_memory"}'] == 1


@pytest.mark.parametrize(("borrowing", "limit_gib"), [("true", 20), ("false", 8)])
async def test_borrower_keeps_its_share_and_has_the_expected_kernel_limit_whether_or_not_the_node_lends(
    bench: DraBench, monitor: Daemon, native: Path, borrowing: str, limit_gib: int
) -> None:
    claim = replace(half_a_gpu(), annotations={MAX_MEMORY: "20Gi"})
    claim.write(bench.claims)
    bench.dra.environment |= {"VGPU_FEATURE_GATES": GATE, "VGPU_BORROWING": borrowing}
    kernel, _ = install_driver(bench, native)
    cgroup = bench.host.cgroup_root / TRAIN.cgroup[1:]
    cgroup.mkdir(parents=True)
    (cgroup / "cgroup.kill").touch()
    await bench.start()
    await bench.prepare(claim)
    await start(bench, kernel, claim, TRAIN)
    monitor.start()
    await monitor.ready()

    async def has_current_limit() -> bool:
        (part,) = await until_reported(monitor, ("ok", limit_gib, limit_gib, 0))
        return part.memory_current_limit_bytes == limit_gib * GIB

    await polling.until(has_current_limit)
    metrics = {name.partition("{")[0]: value for name, value in (await monitor.metrics()).items()}
    assert (metrics["vgpu_container_memory_limit_bytes"], metrics["vgpu_container_memory_max_bytes"]) == (8 * GIB, 20 * GIB)
