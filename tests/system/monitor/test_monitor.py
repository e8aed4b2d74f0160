"""The monitor agrees with dra-plugin and with NVML, and goes on while one of them does not answer."""

import asyncio
import fcntl
import os
import struct
import subprocess
import sys
import textwrap
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator import polling
from vgpu_simulator.kubelet.pod_resources import KubeletPod
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.manifests import Manifest, whole
from vgpu_state.usage import DeviceUsage, NodeUsage, decode_usage
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu
from vgpu_testkit.host.opened import watch_opens
from vgpu_testkit.library.managed_memory import LEDGER, managed_memory
from vgpu_testkit.node.cuda_scenario import CLIENT
from vgpu_testkit.zygote import timers
from vgpu_testkit.zygote.daemon import ForkedDaemon

CLAIM = half_a_gpu()
TRAIN = Container()
GPU5 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005"
MIB, GIB = 1 << 20, 1 << 30
XID = 8


async def until_shown(monitor: Daemon, is_shown: Callable[[NodeUsage], bool]) -> NodeUsage:
    """The first usage for which `is_shown`."""
    found: list[NodeUsage] = []

    async def has_it() -> bool:
        _, document = await monitor.answer("/usage")
        found[:] = [decode_usage(document.encode())]
        return is_shown(found[0])

    await polling.until(has_it)
    return found[0]


def link_log(monitor: Daemon, container: Container) -> None:
    """As kubelet does when it starts the container `solve` of the pod `solver-0`."""
    log = f"/var/log/pods/research_solver-0_{container.pod_uid}/solve/0.log"
    Path(monitor.environment["VGPU_CONTAINER_LOGS"], f"solver-0_research_solve-{container.runtime_id}.log").symlink_to(log)


async def run_a_container(bench: DraBench) -> None:
    """A container with half of GPU 5 runs, and has 3 GiB in use there."""
    CLAIM.write(bench.claims)
    await bench.start()
    await bench.prepare(CLAIM)
    await bench.ensure(CLAIM, TRAIN)
    bench.run(TRAIN)

    def compute(state: dict[str, Any]) -> None:
        state["gpus"][5] |= {"used_mib": 4096, "gpu_percent": 45, "temperature_c": 60, "power_mw": 250_000}
        state["gpus"][5]["processes"] = [
            {"pid": TRAIN.pid, "used_mib": 3072, "sm_percent": 40},
            {"pid": 4711, "used_mib": 1024},
        ]

    bench.node.update_nvml(compute)


async def test_a_container_is_shown_with_what_it_may_and_does_use(bench: DraBench, monitor: Daemon) -> None:
    await run_a_container(bench)
    monitor.start()
    await monitor.ready()

    usage = await until_shown(monitor, lambda usage: usage.containers != () and usage.unknown == ())

    ((train,), (part,)) = usage.containers, usage.containers[0].parts
    assert (train.namespace, train.pod, train.container) == ("research", "two-workers-0", "train")
    assert (part.device, part.claim, part.processes) == ("vgpu-5", "half", 1)
    assert (part.memory_used_bytes, part.memory_limit_bytes) == (3 * GIB, 8 * GIB)
    assert (part.compute_used_percent, part.compute_limit_percent) == (40, 50)
    gpu = usage.gpus[5]
    assert (gpu.memory_given_bytes, gpu.memory_used_bytes, gpu.temperature_celsius, gpu.power_watts) == (
        8 * GIB,
        4 * GIB,
        60,
        250,
    )
    samples = await monitor.metrics()
    assert {value for name, value in samples.items() if name.startswith("vgpu_container_memory_used_bytes")} == {3 * GIB}

    bench.end(TRAIN)
    await bench.unprepare(CLAIM)

    await until_shown(monitor, lambda usage: usage.containers == () and usage.gpus[5].memory_given_bytes == 0)
    assert not [name for name in await monitor.metrics() if name.startswith("vgpu_container")]


async def test_a_whole_gpu_is_shown_with_its_container(bench: DraBench, monitor: Daemon) -> None:
    solver = Manifest(name="solver", shares=(whole("all", "gpu-2"),))
    container = Container(name="solve")
    solver.write(bench.claims)
    await bench.start()
    await bench.prepare(solver)
    assert bench.kubelet is not None
    bench.kubelet.pod_resources.note(KubeletPod(namespace="research", name="solver-0", containers={"solve": ("solver",)}))
    link_log(monitor, container)
    bench.host.show_process(container.pid, cgroup=container.cgroup)

    def compute(state: dict[str, Any]) -> None:
        state["gpus"][2]["processes"] = [{"pid": container.pid, "used_mib": 1024, "sm_percent": 90}]

    bench.node.update_nvml(compute)
    monitor.start()
    await monitor.ready()

    usage = await until_shown(monitor, lambda usage: usage.containers != () and usage.unknown == ())

    ((solve,), (part,)) = usage.containers, usage.containers[0].parts
    assert (solve.namespace, solve.pod, solve.pod_uid, solve.container) == ("research", "solver-0", container.pod_uid, "solve")
    assert (part.device, part.claim, part.memory_limit_bytes) == ("gpu-2", "solver", None)
    assert (part.memory_used_bytes, part.compute_used_percent, part.processes) == (GIB, 90, 1)
    assert (usage.gpus[2].memory_given_bytes, usage.gpus[2].compute_given_percent) == (usage.gpus[2].memory_bytes, 100)


async def test_claims_are_shown_while_the_driver_hangs(bench: DraBench, monitor: ForkedDaemon) -> None:
    await run_a_container(bench)
    bench.node.hang("nvmlDeviceGetUtilizationRates")
    monitor.timers[timers.MONITOR_SOURCE_DEADLINE] = 0.2
    monitor.start()

    await monitor.ready()

    unknown = "GPU usage is unknown: no response for more than 0.2 s"
    usage = await until_shown(monitor, lambda usage: usage.containers != () and usage.unknown == (unknown,))
    (part,) = usage.containers[0].parts
    assert (part.memory_limit_bytes, part.memory_used_bytes) == (8 * GIB, None)
    assert (await monitor.metrics())['vgpu_monitor_source_up{source="nvml"}'] == 0

    bench.node.heal()

    await until_shown(monitor, lambda usage: usage.unknown == () and usage.containers[0].parts[0].memory_used_bytes == 3 * GIB)


async def test_monitor_and_scheduler_agree_that_a_gpu_is_unhealthy(bench: DraBench, monitor: Daemon) -> None:
    await bench.start()
    monitor.start()
    await monitor.ready()

    bench.node.inject_event(GPU5, XID, 79)

    usage = await until_shown(monitor, lambda usage: any(gpu.faults for gpu in usage.gpus))
    assert [gpu.faults for gpu in usage.gpus if gpu.faults] == [("XID 79 was reported, which requires a reboot or repair",)]
    assert usage.gpus[5].faults


async def test_the_monitor_inspects_containers_only_if_the_user_enables_it(bench: DraBench, monitor: Daemon) -> None:
    await run_a_container(bench)
    root = bench.host.proc_root / str(TRAIN.pid) / "root"

    async def until_looked(temperature: int) -> None:
        bench.node.update_nvml(lambda state: state["gpus"][5].update(temperature_c=temperature))
        await until_shown(monitor, lambda usage: temperature in [gpu.temperature_celsius for gpu in usage.gpus])

    with managed_memory(root, gpu=5, used_bytes=1 << 20):
        with watch_opens(root / LEDGER) as is_opened:
            monitor.start()
            await monitor.ready()
            await until_looked(61)
            await until_looked(62)
            await until_looked(63)
            assert not is_opened()
        monitor.kill()
        monitor.environment["VGPU_VIRTUAL_MEMORY"] = "true"
        monitor.start()
        await monitor.ready()

        await until_shown(
            monitor,
            lambda usage: (
                [part.virtual_memory_used_bytes for container in usage.containers for part in container.parts] == [1 << 20]
            ),
        )


async def test_the_library_finds_the_load_of_the_gpus_also_while_a_container_keeps_a_part_locked(
    bench: DraBench, monitor: Daemon, tmp_path: Path
) -> None:
    file, part = tmp_path / "sm_util.config", 81952

    def number(at: int, form: str = "<I") -> int:
        found: int = struct.unpack_from(form, file.read_bytes(), at)[0]
        return found

    def compute(pid: int) -> None:
        def change(state: dict[str, Any]) -> None:
            for gpu in state["gpus"]:
                gpu["processes"] = [{"pid": pid, "used_mib": 2, "sm_percent": 40}]

        bench.node.update_nvml(change)

    async def until_written(at: int, pid: int) -> None:
        async def is_written() -> bool:
            return file.exists() and number(at) == pid

        await polling.until(is_written)

    compute(4711)
    monitor.environment["VGPU_SHARED_LOADS"] = str(tmp_path)
    monitor.start()
    await until_written(part, 4711)
    assert (file.stat().st_size, number(part + 16), number(part + 57360)) == (1311232, 40, 1)
    assert number(part + 8, "<Q") >= number(part + 32776, "<Q")

    with file.open("rb") as container:
        fcntl.fcntl(container, fcntl.F_OFD_SETLK, struct.pack("@hhqqi4x", fcntl.F_RDLCK, os.SEEK_SET, 81948, 1, 0))
        compute(4712)
        await until_written(part, 4712)
        assert number(0) == 4711
    await until_written(0, 4712)


def use_gpu(bench: DraBench, *, used_mib: int, sm_percent: int) -> None:
    processes = [{"pid": TRAIN.pid, "used_mib": used_mib, "sm_percent": sm_percent}]
    bench.node.update_nvml(lambda state: state["gpus"][5].update(processes=processes))


def parts_of(usage: NodeUsage) -> list[DeviceUsage]:
    return [part for container in usage.containers for part in container.parts]


@pytest.mark.parametrize("ending", ["kill", "stop"])
async def test_peak_survives_a_restart_of_the_monitor(bench: DraBench, monitor: Daemon, ending: str) -> None:
    file = bench.node.run_dir / "monitor/history.json"

    async def is_saved() -> bool:
        return ending == "stop" or (file.exists() and f'"memory_peak_bytes": {8 * GIB}' in file.read_text())

    await run_a_container(bench)
    use_gpu(bench, used_mib=8192, sm_percent=0)
    monitor.start()
    await monitor.ready()
    await until_shown(monitor, lambda usage: any(part.memory_peak_bytes == 8 * GIB for part in parts_of(usage)))
    await polling.until(is_saved)
    await asyncio.to_thread(getattr(monitor, ending))
    use_gpu(bench, used_mib=1024, sm_percent=0)

    monitor.start()
    await monitor.ready()

    usage = await until_shown(monitor, lambda usage: any(part.memory_used_bytes == GIB for part in parts_of(usage)))
    assert [part.memory_peak_bytes for part in parts_of(usage)] == [8 * GIB]


async def test_counters_start_at_zero_while_the_saved_history_continues(bench: DraBench, monitor: Daemon) -> None:
    await run_a_container(bench)
    use_gpu(bench, used_mib=8192, sm_percent=0)
    monitor.start()
    await monitor.ready()
    await until_shown(monitor, lambda usage: any(part.at_memory_limit_s and part.idle_s for part in parts_of(usage)))
    await asyncio.to_thread(monitor.stop)
    use_gpu(bench, used_mib=1024, sm_percent=0)

    monitor.start()
    await monitor.ready()

    usage = await until_shown(monitor, lambda usage: any(part.memory_used_bytes == GIB for part in parts_of(usage)))
    samples = {name.partition("{")[0]: value for name, value in (await monitor.metrics()).items()}
    assert parts_of(usage)[0].at_memory_limit_s > 0
    assert (samples["vgpu_container_at_memory_limit_seconds_total"], samples["vgpu_container_at_limit_seconds_total"]) == (0, 0)
    assert samples["vgpu_container_memory_peak_bytes"] == 8 * GIB
    assert samples["vgpu_container_idle_seconds"] > 0


async def test_idle_time_counts_only_if_no_neighbor_was_busy_during_it(bench: DraBench, monitor: Daemon) -> None:
    await run_a_container(bench)
    processes = [{"pid": TRAIN.pid, "used_mib": 1024}, {"pid": 4711, "used_mib": 1024, "sm_percent": 90}]
    bench.node.update_nvml(lambda state: state["gpus"][5].update(processes=processes))
    monitor.start()
    await monitor.ready()

    usage = await until_shown(monitor, lambda usage: any(part.observed_s >= 2 for part in parts_of(usage)))

    assert [(part.compute_used_percent, part.idle_s) for part in parts_of(usage)] == [(0, 0)]
    use_gpu(bench, used_mib=1024, sm_percent=0)
    later_s = parts_of(usage)[0].observed_s + 3
    usage = await until_shown(monitor, lambda usage: any(part.observed_s >= later_s for part in parts_of(usage)))
    assert [part.idle_s for part in parts_of(usage)] == [0]

    use_gpu(bench, used_mib=1024, sm_percent=50)
    await until_shown(monitor, lambda usage: any(part.compute_used_percent for part in parts_of(usage)))
    use_gpu(bench, used_mib=1024, sm_percent=0)
    await until_shown(monitor, lambda usage: any(part.idle_s for part in parts_of(usage)))


async def test_history_of_a_cuda_process_follows_its_allocations_and_kernels(bench: DraBench, monitor: Daemon) -> None:
    scenario = """
        start()
        held, spin = allocate("plain", 2048), Spin(1000)
        import select
        while not select.select([0], [], [], 0)[0]:
            milliseconds(spin.launch, 10)
        input()
        free(held)
        input()
    """
    await run_a_container(bench)
    bench.node.update_nvml(lambda state: state["gpus"][5].update(processes=[]))
    monitor.start()
    await monitor.ready()
    environment = {"LD_LIBRARY_PATH": str(bench.node.nvml_library.parent), "CUDA_VISIBLE_DEVICES": GPU5}
    command = sys.executable, "-SP", CLIENT, textwrap.dedent(scenario)
    cuda = await asyncio.create_subprocess_exec(*command, stdin=subprocess.PIPE, env=environment)
    assert cuda.stdin is not None
    try:
        bench.host.show_process(cuda.pid, cgroup=TRAIN.cgroup)
        await until_shown(monitor, lambda usage: any(part.compute_used_percent for part in parts_of(usage)))
        cuda.stdin.write(b"\n")

        usage = await until_shown(
            monitor, lambda usage: any(part.idle_s and part.memory_used_bytes == 302 * MIB for part in parts_of(usage))
        )
    finally:
        cuda.kill()
        await cuda.wait()

    (part,) = parts_of(usage)
    assert (part.memory_peak_bytes, part.processes) == (2350 * MIB, 1)  # with a context of 300 MiB, and the kernel's 2 MiB
    assert part.compute_peak_percent


async def test_exited_container_is_listed_with_its_peak(bench: DraBench, monitor: Daemon) -> None:
    await run_a_container(bench)
    monitor.start()
    await monitor.ready()
    await until_shown(monitor, lambda usage: any(part.memory_peak_bytes for part in parts_of(usage)))

    bench.end(TRAIN)
    await bench.unprepare(CLAIM)

    usage = await until_shown(monitor, lambda usage: usage.exited != ())
    ((train,), (part,)) = usage.exited, usage.exited[0].parts
    assert (usage.containers, train.pod, train.container) == ((), "two-workers-0", "train")
    assert (part.claim, part.memory_limit_bytes, part.memory_peak_bytes, part.memory_used_bytes) == (
        "half",
        8 * GIB,
        3 * GIB,
        None,
    )
    assert (usage.gpus[5].trend_memory_bytes[-1], usage.gpus[5].trend_compute_percent[-1]) == (4 * GIB, 45)


@pytest.mark.parametrize(("policy", "is_soft"), [("fixed", False), ("balance", True)])
async def test_compute_limit_is_soft_with_the_policy_balance(
    bench: DraBench, monitor: Daemon, policy: str, is_soft: bool
) -> None:
    claim = replace(CLAIM, annotations={"nvidia.com/vgpu-compute-policy": policy})
    claim.write(bench.claims)
    await bench.start()
    await bench.prepare(claim)
    await bench.ensure(claim, TRAIN)
    monitor.start()
    await monitor.ready()

    (part,) = parts_of(await until_shown(monitor, lambda usage: usage.containers != ()))

    assert (part.compute_limit_percent, part.is_compute_limit_soft) == (50, is_soft)
