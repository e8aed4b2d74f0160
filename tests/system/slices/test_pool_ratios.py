"""A real dra-plugin follows the ratios of its node pool, while claims are prepared."""

from pathlib import Path

import pytest

from vgpu_simulator import polling
from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_state.files.vgpu_config import decode_limits
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench

LABEL = "manager.nvidia.com/dra-plugin.config"
PLAIN, DOUBLE = ("81079Mi", 100, "100"), ("162158Mi", 200, "300")


@pytest.fixture(autouse=True)
def configs(bench: DraBench, tmp_path: Path) -> Path:
    folder = tmp_path / "configs"
    folder.mkdir()
    (folder / "dev").write_text("deviceMemoryRatio: 200\ndeviceCoresRatio: 300\n")
    bench.dra.environment["VGPU_CONFIG_DIR"] = str(folder)
    return folder


async def until_published(server: ApiServer, *expected: tuple[str, int, str]) -> None:
    """Waits for the memory, the memory ratio and the cores of vgpu-0, vgpu-1 and so on."""

    def is_published() -> bool:
        found = {
            d["name"]: (d["capacity"]["memory"]["value"], d["attributes"]["memoryRatio"]["int"], d["capacity"]["cores"]["value"])
            for resource_slice in server.slices
            for d in resource_slice["spec"].get("devices", ())
            if d["name"].startswith("vgpu-")
        }
        return all(found.get(f"vgpu-{minor}") == wanted for minor, wanted in enumerate(expected))

    await server.until(is_published)


def claim(server: ApiServer, name: str, device: str, memory: str) -> Manifest:
    manifest = Manifest(name=name, shares=(Share(request="gpu", device=device, cores="20", memory=memory),))
    server.claims.put(manifest.document())
    return manifest


async def limits_mib(bench: DraBench, manifest: Manifest, attempt: int = 0) -> tuple[int, int]:
    """Prepares the claim and creates its container. Returns the memory limit, and the part that resides on the GPU."""
    container = Container(name=manifest.name, attempt=attempt)
    await bench.prepare(manifest)
    await bench.ensure(manifest, container)
    (slot,) = decode_limits((bench.claim_dir(manifest) / container.partition / "config/vgpu.config").read_bytes()).slots.values()
    return slot.memory_bytes >> 20, slot.real_memory_bytes >> 20


async def test_a_higher_memory_ratio_reaches_a_gpu_when_its_shares_are_gone(bench: DraBench, server: ApiServer) -> None:
    await bench.start()
    await until_published(server, PLAIN, PLAIN)
    running = claim(server, "running", "vgpu-0", "60000Mi")
    await bench.prepare(running)

    server.nodes.label(LABEL, "dev")

    await until_published(server, ("81079Mi", 100, "300"), DOUBLE)
    with pytest.raises(KubeletRefusal, match="has a capacity of"):
        await bench.prepare(claim(server, "beside", "vgpu-0", "60000Mi"))
    assert await limits_mib(bench, claim(server, "elsewhere", "vgpu-1", "100000Mi")) == (100000, 50000)
    await bench.unprepare(running)
    await until_published(server, DOUBLE, DOUBLE)


async def test_a_lower_memory_ratio_leaves_the_limits_of_a_claim_also_after_a_restart(bench: DraBench, server: ApiServer) -> None:
    server.nodes.label(LABEL, "dev")
    await bench.start()
    await until_published(server, DOUBLE, DOUBLE)
    running = claim(server, "running", "vgpu-0", "100000Mi")
    assert await limits_mib(bench, running) == (100000, 50000)

    server.nodes.label(LABEL, None)

    await until_published(server, ("81079Mi", 200, "100"), PLAIN)
    assert await limits_mib(bench, running, 1) == (100000, 50000)
    bench.dra.stop()
    server.wipe()
    await bench.start()
    await until_published(server, ("81079Mi", 200, "100"), PLAIN)
    assert await limits_mib(bench, running, 2) == (100000, 50000)


async def test_an_unknown_name_publishes_nothing_at_first_and_later_the_last_ratios(bench: DraBench, server: ApiServer) -> None:
    server.nodes.label(LABEL, "deb")
    bench.dra.start()
    await server.until(lambda: "VgpuConfigurationRejected" in [event["reason"] for event in server.events.of("Node")])

    async def is_the_reason() -> bool:  # a slow first inventory is reported before it
        return "'deb'" in (await bench.dra.answer("/readyz"))[1]

    await polling.until(is_the_reason)
    assert ((await bench.dra.answer("/readyz"))[0], server.slices) == (503, [])
    server.nodes.label(LABEL, "dev")
    await until_published(server, DOUBLE)

    bench.dra.stop()
    server.wipe()
    server.nodes.label(LABEL, "deb")
    await bench.start()

    await until_published(server, DOUBLE)
    assert "'deb'" in (await bench.dra.debug("state"))["configuration_fault"]


async def test_without_configurations_the_flags_apply_even_if_the_watch_is_forbidden(
    bench: DraBench, server: ApiServer, configs: Path
) -> None:
    (configs / "dev").unlink()
    server.nodes.allows_watch = False
    bench.dra.environment["VGPU_DEVICE_CORES_RATIO"] = "150"

    await bench.start()

    await until_published(server, ("81079Mi", 100, "150"))
    assert (await bench.dra.debug("state"))["configuration_fault"] is None
