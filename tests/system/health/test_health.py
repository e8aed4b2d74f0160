"""The health of GPUs in a real dra-plugin: which events taint a GPU, what survives a restart, and when the taint goes."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from vgpu_simulator import polling
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.zygote import timers

NO_PERMISSION, FUNCTION_NOT_FOUND, RESET_REQUIRED = 4, 13, 16
XID, DOUBLE_BIT_ECC, SINGLE_BIT_ECC = 8, 2, 1
GPU2 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002"
GPU3 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000003"
GPU4 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000004"


@pytest.fixture
async def bench(idle_bench: DraBench) -> DraBench:
    """A running dra-plugin without kubelet. It polls its GPUs so seldom that only the test causes changes."""
    idle_bench.dra.environment["VGPU_GPU_POLL"] = "600"
    await start(idle_bench)
    return idle_bench


async def start(bench: DraBench) -> None:
    """Returns when the health of the GPUs is known, and written down."""
    await bench.start()
    await polling.until(lambda: gpu(bench, GPU2))


def look_often(bench: DraBench) -> None:
    """Three clean health checks end the taint of a single event. `break_gpu` makes one that stays."""
    bench.dra.environment["VGPU_GPU_POLL"] = "0.05"


async def restart(bench: DraBench) -> None:
    bench.dra.kill()
    await start(bench)


async def gpu(bench: DraBench, uuid: str) -> dict[str, Any]:
    found: dict[str, Any] = (await bench.dra.debug("health"))["gpus"].get(uuid, {})
    return found


async def mig(bench: DraBench, uuid: str) -> dict[str, Any]:
    found: dict[str, Any] = (await bench.dra.debug("health"))["migs"].get(uuid, {})
    return found


async def until_tainted(bench: DraBench, *taints: str, uuid: str = GPU2) -> None:
    """Returns when the GPU has exactly these taints."""

    async def holds() -> bool:
        return bool((await gpu(bench, uuid)).get("taints") == [f"manager.nvidia.com/{taint}" for taint in taints])

    await polling.until(holds)


async def test_an_xid_taints_its_gpu_and_no_other(bench: DraBench) -> None:
    bench.node.inject_event(GPU2, XID, 79)

    await until_tainted(bench, "xid=79:NoSchedule")

    assert (await gpu(bench, GPU3))["taints"] == []
    metrics = await bench.dra.metrics()
    assert metrics['vgpu_dra_tainted_gpus{effect="NoSchedule",key="manager.nvidia.com/xid"}'] == 1
    assert metrics['vgpu_dra_health_events_total{kind="xid_needs_reset"}'] == 1


async def test_an_xid_of_a_mig_device_is_its_own_unless_the_gpu_needs_a_reset(idle_bench: DraBench) -> None:
    ill, well = idle_bench.node.partition_gpu(GPU2, (19, 0), (19, 1))
    await start(idle_bench)

    def report(xid: int) -> None:
        """The first MIG device, which is in GPU instance 7, reports an XID."""
        event = {"id": xid, "gpu": GPU2, "type": XID, "data": xid, "gpu_instance": 7, "compute_instance": 0}
        idle_bench.node.update_nvml(lambda state: state["events"].append(event))

    report(74)
    await polling.until(lambda: mig(idle_bench, ill))
    assert (await mig(idle_bench, ill))["taints"] == ["manager.nvidia.com/xid=74:NoSchedule"]
    assert (await gpu(idle_bench, GPU2))["taints"] == []
    assert await mig(idle_bench, well) == {}

    report(109)
    await until_tainted(idle_bench, "xid=109:NoSchedule")


async def test_a_contained_memory_error_leaves_the_gpu_to_others(bench: DraBench) -> None:
    bench.node.inject_event(GPU2, DOUBLE_BIT_ECC, 0)
    await until_tainted(bench, "ecc=uncorrectable:NoSchedule")  # the other half of the news is late

    bench.node.inject_event(GPU2, XID, 94)
    bench.node.inject_event(GPU3, XID, 95)

    await until_tainted(bench, "xid=95:NoSchedule", uuid=GPU3)
    await until_tainted(bench, "xid=94:None")
    assert (await gpu(bench, GPU2))["condition"] == "healthy"


async def test_what_needs_a_reset_stays_where_the_driver_cannot_say_that_there_was_one(bench: DraBench) -> None:
    bench.node.update_nvml(lambda state: state["gpus"][2].update(recovery_action=None))
    look_often(bench)
    await restart(bench)
    bench.node.inject_event(GPU2, XID, 109)
    await until_tainted(bench, "xid=109:NoSchedule")
    bench.node.heal()

    looks = await _looks(bench)
    await polling.until(_more_than(bench, looks + 10))
    assert (await gpu(bench, GPU2))["taints"] == ["manager.nvidia.com/xid=109:NoSchedule"]

    # docs/operate/gpu-health.md recommends this after a GPU reset.
    bench.dra.stop()
    file = bench.node.manager_dir / "health.json"
    stored = json.loads(file.read_bytes())
    del stored["gpus"][GPU2]
    file.write_text(json.dumps(stored))
    await start(bench)
    assert (await gpu(bench, GPU2))["taints"] == []


async def test_memory_errors_count_when_they_could_not_be_corrected(bench: DraBench) -> None:
    bench.node.inject_event(GPU3, SINGLE_BIT_ECC, 0)
    bench.node.inject_event(GPU2, DOUBLE_BIT_ECC, 0)

    await until_tainted(bench, "ecc=uncorrectable:NoSchedule")

    assert (await gpu(bench, GPU3))["taints"] == []
    assert (await bench.dra.metrics())['vgpu_dra_health_events_total{kind="ecc_corrected"}'] == 1


async def test_operators_choose_which_xids_count(bench: DraBench) -> None:
    bench.dra.environment |= {"DP_DISABLE_HEALTHCHECKS": "all", "DP_ENABLE_HEALTHCHECKS": "31,x"}
    await restart(bench)
    bench.node.inject_event(GPU2, XID, 79)
    bench.node.inject_event(GPU3, XID, 31)

    await until_tainted(bench, "xid=31:NoSchedule", uuid=GPU3)

    assert (await gpu(bench, GPU2))["taints"] == []
    assert any(entry.get("variable") == "DP_ENABLE_HEALTHCHECKS" and entry["words"] == ["x"] for entry in bench.dra.entries())


async def test_a_taint_outlives_the_process_and_goes_when_the_gpu_is_clean(bench: DraBench) -> None:
    bench.node.inject_event(GPU2, XID, 79)
    await until_tainted(bench, "xid=79:NoSchedule")
    bench.node.heal()

    await restart(bench)
    assert (await gpu(bench, GPU2))["taints"] == ["manager.nvidia.com/xid=79:NoSchedule"]

    look_often(bench)
    await restart(bench)
    await until_tainted(bench)
    await restart(bench)
    await until_tainted(bench)


async def test_the_metric_of_tainted_gpus_outlives_the_process(bench: DraBench) -> None:
    """An alert must not end because dra-plugin was updated."""
    bench.node.inject_event(GPU2, XID, 79)
    await until_tainted(bench, "xid=79:NoSchedule")

    await restart(bench)
    await until_tainted(bench, "xid=79:NoSchedule")

    assert (await bench.dra.metrics()).get('vgpu_dra_tainted_gpus{effect="NoSchedule",key="manager.nvidia.com/xid"}') == 1


async def test_a_taint_stays_as_long_as_the_driver_requests_a_reset(bench: DraBench) -> None:
    bench.node.update_nvml(lambda state: state["gpus"][2].update(recovery_action=1))
    look_often(bench)
    await restart(bench)
    bench.node.inject_event(GPU2, XID, 79)

    await until_tainted(bench, "xid=79:NoSchedule", "recovery-action=gpu-reset:NoSchedule")

    looks = await _looks(bench)
    await polling.until(_more_than(bench, looks + 5))
    assert len((await gpu(bench, GPU2))["taints"]) == 2

    bench.node.heal()
    bench.node.update_nvml(lambda state: state["gpus"][2].update(recovery_action=0))
    await until_tainted(bench)


async def test_a_gpu_that_tells_no_events_is_said_to_be_unmonitored(bench: DraBench) -> None:
    bench.node.update_nvml(lambda state: state["gpus"][2].update(supported_events=4))
    await restart(bench)

    await until_tainted(bench, "unmonitored=:None")


async def test_corrupt_health_file_is_counted_and_recreated(bench: DraBench) -> None:
    bench.node.inject_event(GPU2, XID, 79)
    await until_tainted(bench, "xid=79:NoSchedule")
    bench.node.heal()
    file = bench.node.manager_dir / "health.json"
    assert json.loads(file.read_bytes())["gpus"][GPU2]["critical_xid"] == 79
    file.write_bytes(file.read_bytes()[:-10])

    await restart(bench)

    await until_tainted(bench)
    assert (await bench.dra.metrics())["vgpu_dra_health_file_failures_total"] == 1


async def test_a_lost_gpu_is_tainted_and_comes_back(bench: DraBench) -> None:
    look_often(bench)
    await restart(bench)
    # The listener must have subscribed to events before: a lost GPU gives none, and would be said to be unmonitored too.
    bench.node.break_gpu(GPU3)
    await until_tainted(bench, "xid=79:NoSchedule", uuid=GPU3)
    bench.node.lose_gpu(GPU2)

    await until_tainted(bench, "gpu-lost=:NoSchedule")
    bench.node.break_gpu(GPU4)
    await until_tainted(bench, "xid=79:NoSchedule", uuid=GPU4)
    assert (await bench.dra.metrics())['vgpu_dra_health_events_total{kind="xid_needs_reset"}'] == 2

    bench.node.heal()
    await until_tainted(bench)
    bench.node.break_gpu(GPU2, 62)
    await until_tainted(bench, "xid=62:NoSchedule")


async def _looks(bench: DraBench) -> float:
    return (await bench.dra.metrics())["vgpu_dra_gpu_looks_total"]


def _more_than(bench: DraBench, looks: float) -> Callable[[], Any]:
    async def holds() -> bool:
        return await _looks(bench) > looks

    return holds


@pytest.mark.parametrize("error", [NO_PERMISSION, FUNCTION_NOT_FOUND])
async def test_a_gpu_that_says_nothing_of_its_health_is_not_lost(bench: DraBench, error: int) -> None:
    for function in ("nvmlDeviceGetFieldValues", "nvmlDeviceGetRemappedRows", "nvmlDeviceGetTotalEccErrors"):
        bench.node.fail(function, error)
    look_often(bench)
    await restart(bench)
    await polling.until(_more_than(bench, 2))

    found = await gpu(bench, GPU2)
    # The count is the one that was read before: what was not said since is no news.
    assert (found["condition"], found["taints"], found["uncorrected_errors"]) == ("healthy", [], 0)


async def test_a_gpu_that_must_be_reset_is_lost(bench: DraBench) -> None:
    look_often(bench)
    await restart(bench)

    bench.node.update_nvml(
        lambda state: state["faults"].append({"function": "nvmlDeviceGetTotalEccErrors", "gpu": GPU2, "error": RESET_REQUIRED})
    )

    await until_tainted(bench, "gpu-lost=:NoSchedule")


async def test_hung_nvml_keeps_nothing_from_its_end(bench: DraBench) -> None:
    bench.node.hang("*")

    assert bench.dra.stop() == 0


async def test_gpus_whose_events_hang_are_said_to_be_unmonitored_until_they_go_on(bench: DraBench) -> None:
    look_often(bench)
    await restart(bench)
    bench.node.hang("nvmlEventSetWait_v2")
    await bench.dra.set_timers({timers.NVML_EVENTS_DEADLINE: 1.0})  # twice the wait that does not hang

    await until_tainted(bench, "unmonitored=:None")

    bench.node.heal()
    await until_tainted(bench)
    bench.node.break_gpu(GPU2)
    await until_tainted(bench, "xid=79:NoSchedule")
