"""What a node publishes while its external library is missing, and how dra-plugin restores the built-in one."""

import asyncio
import hashlib
import os
from pathlib import Path

import pytest

from vgpu_dra.library.builtin_files import built_folder
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import read_page
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.dra.driver_limits import install_driver
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node import external_library

_TAINT = "manager.nvidia.com/limits-not-kept"


def tainted(server: ApiServer) -> list[str]:
    """Returns the devices that the scheduler does not allocate, because their limits could not be enforced."""
    devices = [device for resource_slice in server.slices for device in resource_slice["spec"].get("devices", [])]
    return sorted(device["name"] for device in devices if _TAINT in [taint["key"] for taint in device.get("taints", [])])


async def readiness(bench: DraBench) -> tuple[int, str]:
    status, text = await read_page(bench.dra.debug_socket, "/readyz")
    return status, text.strip()


@pytest.mark.parametrize("is_there_at_the_start", [False, True])
async def test_shares_are_published_while_the_library_is_installed(
    idle_bench: DraBench, server: ApiServer, external, is_there_at_the_start: bool
) -> None:
    library = str(external)
    away = f"{library}.away"
    if not is_there_at_the_start:
        os.rename(library, away)
    idle_bench.dra.environment["VGPU_GPU_POLL"] = "0.05"
    idle_bench.dra.start()
    await idle_bench.until_phase("serving")
    if is_there_at_the_start:
        await server.until(lambda: server.slices != [] and tainted(server) == [])
        os.rename(library, away)

    await server.until(lambda: tainted(server) == [f"vgpu-{minor}" for minor in range(8)])

    assert (await readiness(idle_bench))[1].startswith("kubelet has not registered this driver yet")  # as without a fault
    assert "\nvgpu_dra_shares_unavailable 1.0\n" in (await read_page(idle_bench.dra.debug_socket, "/metrics"))[1]
    reason = (await idle_bench.dra.debug("state"))["limits_fault"]
    assert reason.startswith(f"GPU shares are unavailable: {library} is missing")
    assert "2026-07-29" in reason
    os.rename(away, library)
    await server.until(lambda: tainted(server) == [])
    assert "\nvgpu_dra_shares_unavailable 0.0\n" in (await read_page(idle_bench.dra.debug_socket, "/metrics"))[1]


def limits_events(server: ApiServer) -> list[tuple[str, str]]:
    return [(event["type"], event["message"]) for event in server.events.of("Node") if event["reason"] == "VgpuLimitsNotKept"]


async def test_new_node_warns_only_when_its_library_has_come_and_gone(idle_bench: DraBench, server: ApiServer, external) -> None:
    staged = external.rename(f"{external}.new")
    idle_bench.dra.environment["VGPU_GPU_POLL"] = "0.05"
    idle_bench.dra.start()

    await server.until(lambda: len(tainted(server)) == 8 and limits_events(server) != [])
    staged.rename(external)
    await server.until(lambda: tainted(server) == [])
    waiting = (
        "Normal",
        "GPU shares are unavailable until the enforcement library is installed, which can take a few minutes on a new node; "
        "see docs/operate/enforcement-library.md#if-the-library-is-missing-or-rejected",
    )
    assert limits_events(server) == [waiting]

    external.unlink()
    await server.until(lambda: len(limits_events(server)) == 2)
    assert limits_events(server) == [waiting, ("Warning", Mentions(f"{external} is missing", "components/library-set"))]


async def test_library_that_never_arrives_is_a_warning(idle_bench: DraBench, server: ApiServer, external) -> None:
    external.unlink()
    idle_bench.dra.timers["vgpu_dra.partitions.limits_watch:_INSTALL_S"] = 0.0
    idle_bench.dra.start()

    await server.until(lambda: limits_events(server) != [])

    assert limits_events(server) == [("Warning", Mentions("libvgpu-control.so is missing", "components/library-set"))]


async def test_pool_of_whole_gpus_reports_no_missing_library(
    idle_bench: DraBench, server: ApiServer, external, tmp_path: Path
) -> None:
    (tmp_path / "configs").mkdir()
    (tmp_path / "configs/default").write_text("deviceKind: gpu")
    (tmp_path / "configs/mixed").write_text("deviceKind: both")
    external.unlink()
    idle_bench.dra.environment["VGPU_CONFIG_DIR"] = str(tmp_path / "configs")
    idle_bench.dra.timers["vgpu_dra.wiring.control_plane:_POLL_S"] = 0.05
    idle_bench.dra.start()
    await server.until(lambda: server.slices != [])

    def reasons() -> list[str]:
        return [event["reason"] for event in server.events.of("Node")]

    # Events are written in order, so one about the library would precede this one.
    server.nodes.label("manager.nvidia.com/dra-plugin.config", "unknown")
    await server.until(lambda: "VgpuConfigurationRejected" in reasons())
    assert reasons() == ["VgpuConfigurationRejected"]
    assert await metrics(idle_bench, "vgpu_dra_configuration_rejected ") == ["1.0"]
    assert "\nvgpu_dra_shares_unavailable 0.0\n" in (await read_page(idle_bench.dra.debug_socket, "/metrics"))[1]

    server.nodes.label("manager.nvidia.com/dra-plugin.config", "mixed")
    await server.until(lambda: len(tainted(server)) == 8 and "VgpuLimitsNotKept" in reasons())
    assert await metrics(idle_bench, "vgpu_dra_configuration_rejected ") == ["0.0"]
    assert "\nvgpu_dra_shares_unavailable 1.0\n" in (await read_page(idle_bench.dra.debug_socket, "/metrics"))[1]


async def metrics(bench: DraBench, prefix: str) -> list[str]:
    page = (await read_page(bench.dra.debug_socket, "/metrics"))[1]
    return [line.removeprefix(prefix) for line in page.splitlines() if line.startswith(prefix)]


async def until_exported(bench: DraBench, library: str, content: bytes) -> None:
    digest = hashlib.sha256(content).hexdigest() if content else ""

    async def is_exported() -> bool:
        return await metrics(bench, "vgpu_dra_library_") == [f'info{{library="{library}",sha256="{digest}"}} 1.0']

    await polling.until(is_exported)


async def test_each_build_of_the_external_library_is_exported(idle_bench: DraBench, external) -> None:
    idle_bench.dra.environment["VGPU_GPU_POLL"] = "0.05"
    idle_bench.dra.start()
    await idle_bench.until_phase("serving")

    for content in (external_library.library() + b"\n", external_library.library(), b""):
        new = external.with_suffix(".new")
        new.write_bytes(content)
        new.chmod(0o755)
        new.rename(external)
        await until_exported(idle_bench, "external", content)


async def test_new_node_has_the_built_in_library_at_once_and_gets_it_back(idle_bench: DraBench, server: ApiServer) -> None:
    shipped = (built_folder() / "libvgpu-control.so").read_bytes()
    library = idle_bench.node.manager_dir / "skeleton/builtin/libvgpu-control.so"
    idle_bench.dra.environment["VGPU_GPU_POLL"] = "0.05"
    idle_bench.dra.start()
    await server.until(lambda: server.slices != [])
    assert (tainted(server), library.read_bytes()) == ([], shipped)
    await until_exported(idle_bench, "builtin", shipped)

    library.unlink()

    await polling.until(lambda: asyncio.to_thread(library.exists))
    assert (library.read_bytes(), limits_events(server)) == (shipped, [])


async def test_missing_requirements_of_kernel_memory_limits_are_exported(idle_bench: DraBench, native: Path) -> None:
    install_driver(idle_bench, native)
    idle_bench.dra.start()
    await idle_bench.until_phase("serving")

    samples = await metrics(idle_bench, "vgpu_dra_driver_limits_missing")

    assert samples == [
        '{requirement="cgroup_v2"} 0.0',
        '{requirement="dmem_controller"} 0.0',
        '{requirement="driver_615"} 0.0',
        '{requirement="gpu_region"} 0.0',
        '{requirement="feature_gate"} 1.0',
        '{requirement="writable_cgroup"} 0.0',
    ]
