"""The driver is unloaded, and the same or another version is loaded, while dra-plugin serves."""

from pathlib import Path
from typing import Any

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_gpus.health.file import HealthFile
from vgpu_simulator import polling
from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_state.files import vgpu_config
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu
from vgpu_testkit.zygote import timers

HELD = half_a_gpu("held", device="vgpu-2", uid="11111111-0f8a-4f57-9d0e-6a6d1b2c7e10")
LATER = half_a_gpu("later", device="vgpu-5", uid="22222222-0f8a-4f57-9d0e-6a6d1b2c7e10")
EVERY_GPU = [f"GPU-5e5a3bb1-7d0c-4d58-9c1a-{i:012}" for i in range(8)]
LOST = "manager.nvidia.com/gpu-lost=:NoSchedule"
MISMATCH = "manager.nvidia.com/gpu-lost=driver-mismatch:NoSchedule"


@pytest.fixture
async def bench(bench: DraBench) -> DraBench:
    """HELD is prepared and its container runs; the GPUs are polled all the time."""
    bench.dra.environment["VGPU_GPU_POLL"] = "0.05"
    for manifest in (HELD, LATER):
        manifest.write(bench.claims)
    await bench.start()
    await bench.prepare(HELD)
    await bench.ensure(HELD, Container())
    bench.run(Container())
    return bench


async def tainted(bench: DraBench) -> dict[str, list[str]]:
    gpus = (await bench.dra.debug("health"))["gpus"]
    return {uuid: gpu["taints"] for uuid, gpu in gpus.items() if gpu["taints"]}


async def until_all_lost(bench: DraBench, taint: str = LOST) -> None:
    async def holds() -> bool:
        return await tainted(bench) == {uuid: [taint] for uuid in EVERY_GPU}

    await polling.until(holds)


async def until_well(bench: DraBench) -> None:
    async def holds() -> bool:
        return await tainted(bench) == {}

    await polling.until(holds)


async def until_library_is(bench: DraBench, version: str) -> None:
    """Returns when HELD's CDI file mounts the libraries of this driver version."""

    async def holds() -> bool:
        return f"libcuda.so.{version}" in str(bench.cdi_devices(HELD))

    await polling.until(holds)


async def test_another_driver_is_taken_up_without_a_restart(bench: DraBench, native: Path) -> None:
    pid, record = bench.dra.pid, (bench.claim_dir(HELD) / "claim.json").read_bytes()
    limits = bench.claim_dir(HELD) / Container().partition / "config/vgpu.config"
    before = limits.read_bytes()

    bench.node.unload_driver()
    await until_all_lost(bench)
    with pytest.raises(KubeletRefusal, match=f"GPU {EVERY_GPU[2]} has no device node under"):
        await bench.prepare(HELD)
    with pytest.raises(GRPCError) as rejection:
        await bench.ensure(HELD, Container().again())
    assert rejection.value.status is Status.UNAVAILABLE

    bench.node.load_driver("570.10.01", native=native)
    await until_well(bench)
    await until_library_is(bench, "570.10.01")

    assert len(await bench.prepare(LATER)) == 1
    assert ((bench.claim_dir(HELD) / "claim.json").read_bytes(), limits.read_bytes()) == (record, before)
    await bench.ensure(HELD, Container().again())
    assert vgpu_config.decode_limits(limits.read_bytes()).driver_version == "570.10.01"
    bench.node.break_gpu(EVERY_GPU[2])
    await until_tainted(bench, EVERY_GPU[2])
    assert bench.dra.pid == pid


async def test_upgraded_packages_are_named_everywhere_until_the_new_module_is_loaded(bench: DraBench, native: Path) -> None:
    message = (
        "the NVIDIA driver's files no longer match its loaded kernel module, so no GPU container can start; running containers "
        "work until they restart; unless the driver is being installed or its container is restarting, drain the node, which "
        "stops its pods, then reboot and uncordon it: docs/operate/gpu-health.md#upgrade-the-nvidia-driver"
    )

    bench.node.replace_driver_files("570.10.01", native=native)
    await until_all_lost(bench, MISMATCH)

    assert (await bench.dra.debug("health"))["gpus"][EVERY_GPU[2]]["message"] == message
    assert f"version mismatch; {message}" in (await bench.dra.answer("/readyz"))[1]
    with pytest.raises(KubeletRefusal) as refusal:
        await bench.prepare(LATER)
    assert message in str(refusal.value)
    with pytest.raises(GRPCError) as rejection:
        await bench.ensure(HELD, Container().again())
    assert str(rejection.value.message).endswith(message)

    bench.node.unload_driver()
    bench.node.load_driver("570.10.01", native=native)

    await until_well(bench)
    await until_library_is(bench, "570.10.01")
    await bench.ensure(HELD, Container().again())


async def test_restart_of_a_driver_container_is_no_lost_gpu_and_ends_by_itself(bench: DraBench, native: Path) -> None:
    bench.node.nvml_library.resolve().unlink()
    await until_all_lost(bench, "manager.nvidia.com/gpu-lost=driver-missing:NoSchedule")

    bench.node.replace_driver_files("550.90.07", native=native)

    await until_well(bench)


async def test_fault_of_the_driver_is_saved_for_the_monitor(bench: DraBench, native: Path) -> None:
    bench.node.replace_driver_files("570.10.01", native=native)
    await until_all_lost(bench, MISMATCH)

    async def is_saved() -> bool:
        stored = HealthFile(bench.node.manager_dir / "health.json").load()
        return stored is not None and {gpu.driver_fault for gpu in stored.gpus.values()} == {"driver-mismatch"}

    await polling.until(is_saved)


async def test_the_same_driver_comes_back(bench: DraBench, native: Path) -> None:
    bench.node.unload_driver()
    await until_all_lost(bench)

    bench.node.load_driver("550.90.07", native=native)

    await until_well(bench)
    bench.node.break_gpu(EVERY_GPU[2])
    await until_tainted(bench, EVERY_GPU[2])


@pytest.mark.parametrize("error", [1, 9, 18, 999])
async def test_every_nvml_result_of_an_unloaded_driver_is_handled(bench: DraBench, error: int) -> None:
    bench.node.fail("*", error)
    await until_all_lost(bench, MISMATCH if error == 18 else LOST)

    bench.node.heal()

    await until_well(bench)


async def until_tainted(bench: DraBench, uuid: str) -> None:
    async def holds() -> bool:
        return await tainted(bench) == {uuid: ["manager.nvidia.com/xid=79:NoSchedule"]}

    await polling.until(holds)


async def test_wait_that_hangs_in_the_old_session_does_not_block_the_new_session(bench: DraBench) -> None:
    await bench.dra.set_timers({timers.NVML_SESSION_END: 0.05})
    bench.node.hang("nvmlEventSetWait_v2")

    async def is_hanging() -> bool:
        return bool((await bench.dra.debug("health"))["quiet_s"] > 0.6)  # a wait that does not hang returns after 0.5 s

    await polling.until(is_hanging)
    bench.node.fail("*", 18)
    await until_all_lost(bench, MISMATCH)

    def end_the_error(state: dict[str, Any]) -> None:
        state["faults"] = [fault for fault in state["faults"] if "hang" in fault]

    bench.node.update_nvml(end_the_error)

    async def is_reached() -> bool:
        return not any(MISMATCH in taints for taints in (await tainted(bench)).values())

    await polling.until(is_reached)
    assert any(entry["event"] == "NVML session abandoned" for entry in bench.dra.entries())
    bench.node.heal()
    bench.node.break_gpu(EVERY_GPU[2])
    await until_tainted(bench, EVERY_GPU[2])
