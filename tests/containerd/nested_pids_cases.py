"""The cases that test_nested_pids.py runs in a nested PID namespace, together with the runtime and our services."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.folders import Node
from vgpu_simulator.node.manifests import Share, whole
from vgpu_testkit.api.environment import cluster_environment
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.containerd.vgpu_node import VgpuNode
from vgpu_testkit.dra.bench import make_bench

SHARE = Share(request="gpu", device="vgpu-5", memory="1536Mi")
MACHINE_PID = 8131  # this namespace is new, and has far fewer processes


@contextmanager
def _loaded_module(simulated: Node, *, taint: str, pids: tuple[int, ...] = ()) -> Iterator[None]:
    """The taint P marks the proprietary kernel modules."""
    module = simulated.driver_root / "sys/module/nvidia"
    module.mkdir()
    (module / "taint").write_text(f"{taint}\n")
    (module / "version").write_text("580.95.05\n")
    simulated.update_nvml(lambda state: state["gpus"][0].update(processes=[{"pid": pid, "used_mib": 300} for pid in pids]))
    yield
    shutil.rmtree(module)


async def test_driver_that_reports_the_machines_pids_gets_only_whole_gpus_and_keeps_its_pods(node: VgpuNode) -> None:
    earlier = await node.prepare(SHARE, name="earlier")
    with _loaded_module(node.stack.node, taint="POE", pids=(MACHINE_PID,)):
        await node.restart(node.stack.dra)

        with pytest.raises(KubeletRefusal, match=r"nested PID namespace.*open kernel modules.*workloadIsolation: false"):
            await node.prepare(SHARE)
        await node.prepare(whole("all", "gpu-2"), name="whole")
        container = await node.cri.run_container(await node.run_pod(), node.spec(earlier))
        assert await node.cri.sh(container, "ls /dev/nvidia[0-9]*") == "/dev/nvidia5\n"


async def test_open_modules_get_shares_that_are_limited(node: VgpuNode) -> None:
    with _loaded_module(node.stack.node, taint="OE"):
        await node.restart(node.stack.dra)
        claim = await node.prepare(SHARE)
        container = await node.cri.run_container(await node.run_pod(), node.spec(claim))

        output = await node.cri.sh(container, "printf 'allocate 1024\\nallocate 512\\n' | cuda-shell")

        assert output.split()[-2:] == ["ok", "CUDA_ERROR_OUT_OF_MEMORY"]


async def test_withheld_shares_are_tainted_with_an_event_until_the_open_modules_are_loaded(short_dir: Path, native: Path) -> None:
    bench, server = make_bench(short_dir, native=native), ApiServer(node="node-a")

    def tainted() -> set[str]:
        devices = (device for found in server.slices for device in found["spec"].get("devices", ()))
        return {device["name"] for device in devices if "limits-not-kept" in str(device.get("taints"))}

    def events() -> list[str]:
        return [event["message"] for event in server.events.of("Node") if event["reason"] == "VgpuLimitsNotKept"]

    async with server.serve() as address:
        bench.dra.environment |= cluster_environment(short_dir, address, node="node-a") | {"VGPU_GPU_POLL": "0.05"}
        try:
            with _loaded_module(bench.node, taint="POE", pids=(MACHINE_PID,)):
                await bench.start()
                await bench.nri.live()
                await server.until(lambda: tainted() == {f"vgpu-{minor}" for minor in range(8)} and events() != [])
            assert events()[0].startswith("GPU shares are unavailable: this node runs in a nested PID namespace")

            with _loaded_module(bench.node, taint="OE"):
                await server.until(lambda: tainted() == set())
        finally:
            bench.dra.kill()


async def test_update_proceeds_while_both_instances_withhold_the_shares(short_dir: Path, native: Path) -> None:
    bench = make_bench(short_dir, native=native)
    new = replace(bench.dra, log=bench.dra.log.with_name("new.log"), process=None)
    try:
        with _loaded_module(bench.node, taint="POE"):
            await bench.start()
            new.start()
            await new.stands_by()
            assert "nested PID namespace" in (await bench.dra.debug("state"))["limits_fault"]
    finally:
        new.kill()
        bench.dra.kill()
