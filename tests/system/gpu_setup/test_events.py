"""The XIDs of a GPU with MIG instances reach dra-plugin through gpu-setup, once each."""

import asyncio
import json

import pytest

from vgpu_daemon.kernel.boottime import boottime_us
from vgpu_gpus.setup import encoding, events
from vgpu_gpus.setup.events import LoggedEvent
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon
from vgpu_state.ids import GpuUuid
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.node.mig_driver import PRIVILEGED, MigDriver
from vgpu_testkit.zygote.daemon import ForkedDaemon
from vgpu_testkit.zygote.timers import RELAYED_EVENTS_DEADLINE

GPU, EMPTY_GPU, WHOLE_GPU = (GpuUuid(f"GPU-5e5a3bb1-7d0c-4d58-9c1a-{index:012}") for index in range(3))
XID = 8
GSP_TIMEOUT = "xid=119:NoSchedule"
UNMONITORED = "unmonitored=:None"


@pytest.fixture
def node(idle_bench: DraBench, driver: MigDriver) -> DraBench:
    """GPU has an instance, and dra-plugin no privileges. It polls NVML only at its start."""
    driver.create(GPU, 14, 0)
    idle_bench.dra.environment |= gpu_setup.peer_environment(idle_bench.node) | {"VGPU_GPU_POLL": "600"}
    return idle_bench


async def start_listening(node: DraBench, setup: Daemon) -> None:
    setup.start()
    await setup.ready()
    await asyncio.to_thread(polling.wait_until, lambda: GPU in gpu_setup.event_log(node.node).gpus, "gpu-setup listens")


async def report(node: DraBench, gpu: GpuUuid, xid: int) -> None:
    """Returns when gpu-setup has relayed the XID."""
    before = gpu_setup.event_log(node.node).events
    node.node.inject_event(gpu, XID, xid)
    await asyncio.to_thread(polling.wait_until, lambda: gpu_setup.event_log(node.node).events != before, "the XID is relayed")


async def until_taints(node: DraBench, expected: dict[GpuUuid, list[str]]) -> None:
    async def has_them() -> bool:
        gpus = (await node.dra.debug("health"))["gpus"]
        found = {uuid: [taint.partition("/")[2] for taint in gpu["taints"]] for uuid, gpu in gpus.items() if gpu["taints"]}
        return bool(gpus) and found == expected

    await polling.until(has_them)


async def counted(node: DraBench, setup: Daemon) -> dict[str, float]:
    """The XIDs that this dra-plugin has counted, by kind. Ends gpu-setup, and appends a marker to its file."""
    setup.kill()
    marker = LoggedEvent(time_us=boottime_us() + 1_000_000, gpu=GPU, kind="ecc_corrected")
    path = gpu_setup.directory(node.node) / events.PATH
    path.with_suffix(".new").write_bytes(encoding.encode(gpu_setup.event_log(node.node).with_event(marker)))
    path.with_suffix(".new").rename(path)

    async def counts() -> dict[str, float]:
        metrics = await node.dra.metrics()
        return {name.split('"')[1]: value for name, value in metrics.items() if name.startswith("vgpu_dra_health_events_total")}

    async def has_marker() -> bool:
        return "ecc_corrected" in await counts()

    await polling.until(has_marker)
    return {kind: count for kind, count in (await counts()).items() if kind != "ecc_corrected"}


@pytest.mark.parametrize("privileges", [{}, PRIVILEGED], ids=["unprivileged", "privileged"])
async def test_each_xid_counts_once(node: DraBench, setup: Daemon, privileges: dict[str, str]) -> None:
    node.dra.environment |= privileges
    await start_listening(node, setup)
    await node.start()

    for gpu in (GPU, GPU, EMPTY_GPU):
        await report(node, gpu, 119)
    node.node.inject_event(WHOLE_GPU, XID, 119)

    await until_taints(node, {gpu: [GSP_TIMEOUT] for gpu in (GPU, EMPTY_GPU, WHOLE_GPU)})
    assert await counted(node, setup) == {"xid_needs_reset": 4}
    assert 0 < (await node.dra.metrics())["vgpu_dra_gpu_setup_poll_seconds"] < 600


async def test_restarts_of_both_sides_neither_lose_nor_repeat_an_xid(node: DraBench, setup: Daemon, driver: MigDriver) -> None:
    await start_listening(node, setup)
    await node.start()
    await report(node, GPU, 119)
    await until_taints(node, {GPU: [GSP_TIMEOUT]})
    node.dra.kill()
    gone = driver.instances(GPU)[0].gpu_instance
    node.node.update_nvml(
        lambda state: state["events"].append({**state["events"][0], "id": 1 << 52, "data": 999, "gpu_instance": gone})
    )
    await asyncio.to_thread(polling.wait_until, lambda: len(gpu_setup.event_log(node.node).events) == 2, "the XID is relayed")
    await asyncio.to_thread(setup.stop)
    driver.destroy(GPU, 0)
    node.node.heal()  # the mock would repeat its events to a new process

    await start_listening(node, setup)
    await node.start()

    assert await counted(node, setup) == {"xid_critical": 1}
    assert (await node.dra.debug("health"))["gpus"][GPU]["message"] == "XID 119 was reported, which requires a reset of the GPU"


async def test_xid_counts_after_an_idle_gpu_has_entered_mig_mode(node: DraBench, setup: ForkedDaemon) -> None:
    setup.environment["VGPU_USAGE_POLL"] = "600"  # so it still has the old mode, as for a minute with the default
    await start_listening(node, setup)
    await node.start()
    node.node.partition_gpu(WHOLE_GPU, (14, 0))  # with an instance, only gpu-setup receives its events

    node.node.inject_event(WHOLE_GPU, XID, 119)

    await until_taints(node, {WHOLE_GPU: [GSP_TIMEOUT]})


async def test_xid_of_a_whole_gpu_between_two_dra_plugins_counts_once(node: DraBench, setup: Daemon) -> None:
    await start_listening(node, setup)
    await node.start()
    await report(node, WHOLE_GPU, 13)
    await until_taints(node, {WHOLE_GPU: ["xid=13:None"]})
    await asyncio.to_thread(node.dra.stop)
    saved = json.loads((node.node.manager_dir / "health.json").read_text())
    await asyncio.to_thread(polling.wait_until, lambda: boottime_us() > saved["counted_until_us"], "no copy is expected any more")
    await report(node, WHOLE_GPU, 119)
    node.node.heal()

    await node.start()

    await until_taints(node, {WHOLE_GPU: [GSP_TIMEOUT]})
    assert await counted(node, setup) == {"xid_needs_reset": 1}


async def test_an_xid_does_not_return_after_the_documented_reset(node: DraBench, setup: Daemon) -> None:
    await start_listening(node, setup)
    await node.start()
    await report(node, GPU, 119)
    await until_taints(node, {GPU: [GSP_TIMEOUT]})
    node.dra.kill()
    await asyncio.to_thread(setup.stop)
    node.node.heal()
    (node.node.manager_dir / "health.json").unlink()

    await start_listening(node, setup)
    await node.start()

    assert await counted(node, setup) == {}


async def test_an_xid_from_before_the_update_of_dra_plugin_counts(node: DraBench, setup: Daemon) -> None:
    older = {"schema": 1, "boot_id": "11111111-1111-4111-8111-111111111111", "gpus": {}}
    (node.node.manager_dir / "health.json").write_text(json.dumps(older))
    await start_listening(node, setup)
    await report(node, GPU, 119)

    await node.start()

    await until_taints(node, {GPU: [GSP_TIMEOUT]})


async def test_mig_gpus_are_unmonitored_while_gpu_setup_does_not_listen(node: DraBench, setup: ForkedDaemon) -> None:
    deaf = {GPU: [UNMONITORED], EMPTY_GPU: [UNMONITORED]}
    await start_listening(node, setup)
    await asyncio.to_thread(setup.stop)
    await node.start()
    await until_taints(node, deaf)
    await start_listening(node, setup)
    await until_taints(node, {})

    setup.kill()
    (gpu_setup.directory(node.node) / events.PATH).unlink()

    await until_taints(node, deaf)


async def test_a_listener_that_hangs_expires_and_comes_back(node: DraBench, setup: ForkedDaemon) -> None:
    node.dra.timers |= {RELAYED_EVENTS_DEADLINE: 1.5}
    setup.timers |= {gpu_setup.HEARTBEAT: 0.0}
    await start_listening(node, setup)
    await node.start()

    node.node.hang("nvmlEventSetWait_v2")
    await until_taints(node, {GPU: [UNMONITORED], EMPTY_GPU: [UNMONITORED]})
    node.node.heal()

    await until_taints(node, {})


async def test_a_privileged_dra_plugin_needs_no_listener(node: DraBench) -> None:
    node.dra.environment |= PRIVILEGED
    await node.start()

    node.node.inject_event(GPU, XID, 119)

    await until_taints(node, {GPU: [GSP_TIMEOUT]})
