"""dra-plugin on GPUs whose driver reserves memory, and on GPUs with unified memory."""

from typing import Any

import pytest

from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Manifest, Share, whole
from vgpu_state.files.vgpu_config import decode_limits
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu


def share(name: str, device: str, memory: str | None) -> Manifest:
    return Manifest(name=name, shares=(Share(request="gpu", device=device, cores="20", memory=memory),))


def reserve(state: dict[str, Any]) -> None:
    for gpu in state["gpus"]:
        gpu["reserved_mib"] = 559


def hide_reserve(state: dict[str, Any]) -> None:
    for gpu in state["gpus"]:
        gpu["reserved_mib"] = 0


async def limit_mib(bench: DraBench, claim: Manifest, attempt: int = 0) -> int:
    """Prepares the claim, creates its container, and returns the container's memory limit."""
    container = Container(name=claim.name, attempt=attempt)
    claim.write(bench.claims)
    await bench.prepare(claim)
    await bench.ensure(claim, container)
    (slot,) = decode_limits((bench.claim_dir(claim) / container.partition / "config/vgpu.config").read_bytes()).slots.values()
    return slot.memory_bytes >> 20


async def test_shares_are_published_without_the_reserve_and_not_for_unified_memory(bench: DraBench, server: ApiServer) -> None:
    bench.node.update_nvml(reserve)
    bench.node.update_nvml(lambda state: state["gpus"][1].update(memory_mib=None, reserved_mib=0))

    await bench.start()
    await server.until(lambda: server.watches == 1)

    memory = {
        device["name"]: device["capacity"]["memory"]
        for resource_slice in server.slices[1:3]
        for device in resource_slice["spec"]["devices"]
    }
    assert {name: capacity["value"] for name, capacity in memory.items()} == {
        "vgpu-0": "81000Mi",
        "gpu-0": "81559Mi",
        "gpu-1": "0",
    }
    policy = memory["vgpu-0"]["requestPolicy"]
    assert (policy["default"], policy["validRange"]["max"]) == ("81000Mi", "81000Mi")


async def test_claims_allocated_under_the_total_keep_their_limits_through_upgrade_and_reboot(bench: DraBench) -> None:
    running = [share("full", "vgpu-0", "81559Mi"), share("default", "vgpu-1", None), share("first", "vgpu-2", "41559Mi")]
    unprepared = [share("second", "vgpu-2", "40000Mi"), share("late", "vgpu-3", "81559Mi")]
    bench.node.update_nvml(hide_reserve)
    await bench.start()
    assert [await limit_mib(bench, claim) for claim in running] == [81559, 81559, 41559]

    bench.dra.stop()
    bench.node.update_nvml(reserve)
    await bench.start()
    assert [await limit_mib(bench, claim, 1) for claim in running + unprepared] == [81559, 81559, 41559, 40000, 81559]

    bench.dra.stop()
    bench.host.boot("7c9e6679-7425-40de-944b-e07fc1f90ae7")
    for file in bench.node.cdi_dir.iterdir():
        file.unlink()
    await bench.start()
    assert [await limit_mib(bench, claim, 2) for claim in running + unprepared] == [81559, 81559, 41559, 40000, 81559]
    assert await limit_mib(bench, share("new", "vgpu-4", None)) == 81000


async def test_a_gpu_with_unified_memory_is_prepared_whole_and_not_as_a_share(bench: DraBench) -> None:
    bench.node.update_nvml(lambda state: state["gpus"][5].update(memory_mib=None, reserved_mib=0))
    part, entire = half_a_gpu(), Manifest(name="entire", shares=(whole("gpu", "gpu-5"),))
    part.write(bench.claims)
    entire.write(bench.claims)
    await bench.start()

    with pytest.raises(KubeletRefusal, match="no memory size"):
        await bench.prepare(part)
    await bench.prepare(entire)

    assert "/dev/nvidia5" in [device.path for device in bench.shown(entire, Container()).devices]
