"""A second instance is Ready only if the node would be no worse after its takeover. A rolling update waits for that."""

import asyncio
import shutil
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from vgpu_simulator import polling
from vgpu_simulator.node.daemons import StackPaths, make_stack, read_page, waiting_socket
from vgpu_testkit.api.environment import cluster_environment
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu
from vgpu_testkit.dra.driver_limits import GATE, install_driver
from vgpu_testkit.faults import trees
from vgpu_testkit.zygote import timers
from vgpu_testkit.zygote.daemon import ForkedDaemon, forked_stack

CLAIM = half_a_gpu()
ANOTHER_CLAIM = half_a_gpu("other", device="vgpu-2", uid="00000002-8f0a-4f57-9d0e-6a6d1b2c7e10")
POOL_LABEL = "manager.nvidia.com/dra-plugin.config"
Update = Callable[..., ForkedDaemon]


@pytest.fixture
def update(bench: DraBench) -> Iterator[Update]:
    """Starts the dra-plugin of a new pod, with other values of some options, such as `driver_root`."""
    started: list[ForkedDaemon] = []

    def start(environment: dict[str, str] | None = None, **options: object) -> ForkedDaemon:
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
        new = replace(
            bench.dra,
            arguments=[*bench.dra.arguments, *flags],
            environment=bench.dra.environment | (environment or {}),
            log=bench.dra.log.with_name(f"new-{len(started)}.log"),
            process=None,
        )
        started.extend((bench.dra, new))
        new.start()
        return new

    yield start
    for dra in started:
        dra.kill()


@pytest.fixture
def empty(short_dir: Path) -> Path:
    (short_dir / "empty").mkdir()
    return short_dir / "empty"


async def until_unready(standby: ForkedDaemon, reason: str) -> None:
    """Waits until /readyz and the log give this reason. Fails if the standby is Ready before that."""

    async def has_reason() -> bool:
        assert not standby.has_ended, standby.log_tail()
        try:
            status, text = await read_page(waiting_socket(standby.debug_socket, standby.pid), "/readyz")
        except OSError, aiohttp.ClientError:
            return False
        assert status == 503
        return reason in text and any(reason in logged for logged in logged_reasons(standby))

    await polling.until(has_reason)


def logged_reasons(standby: ForkedDaemon) -> list[str]:
    return [entry["reason"] for entry in standby.entries() if entry["event"] == "not ready to take over"]


async def take_over(bench: DraBench, new: ForkedDaemon) -> None:
    """Does what the DaemonSet controller does with a new pod that is Ready."""
    await new.stands_by()
    assert await asyncio.to_thread(bench.dra.stop) == 0
    bench.dra = new
    await bench.until_phase("serving")
    await bench.serving()


def write_configurations(directory: Path, **contents: str) -> Path:
    directory.mkdir(exist_ok=True)
    for name, content in contents.items():
        (directory / name).write_text(content)
    return directory


async def test_wrong_driver_root_stops_the_update_and_the_old_instance_keeps_serving(bench: DraBench, update: Update, empty):
    CLAIM.write(bench.claims)
    await bench.start()

    new = update(driver_root=empty)
    await until_unready(new, f"no libnvidia-ml.so.1 under {empty}")

    assert [device.device_name for device in await bench.prepare(CLAIM)] == ["vgpu-5"]
    assert new.stop() == 0  # the rollback
    await bench.ensure(CLAIM, Container())
    assert await bench.dra.answer("/readyz") == (200, "ok\n")


async def test_wrong_dev_root_stops_the_update(bench: DraBench, update: Update, empty):
    await bench.start()

    await until_unready(update(dev_root=empty), f"{empty}/nvidiactl")


async def test_update_repairs_a_node_with_a_wrong_driver_root(bench: DraBench, update: Update, empty):
    CLAIM.write(bench.claims)
    good = bench.dra
    bench.dra = update(driver_root=empty)
    await bench.until_phase("serving")
    assert (await bench.dra.answer("/readyz"))[0] == 503

    good.start()
    await take_over(bench, good)

    assert [device.device_name for device in await bench.prepare(CLAIM)] == ["vgpu-5"]


async def test_faulty_standby_takes_over_at_once_from_an_instance_that_was_stopped(bench: DraBench, update: Update, empty):
    """The old pod was deleted, so only the new one can unprepare the claims."""
    CLAIM.write(bench.claims)
    bench.dra.timers[timers.STANDBY_YIELD] = timers.NEVER_S
    await bench.start()
    await bench.prepare(CLAIM)
    new = update(driver_root=empty)
    await until_unready(new, "no libnvidia-ml.so.1")

    assert await asyncio.to_thread(bench.dra.stop) == 0

    await bench.unprepare(CLAIM)
    assert not bench.claim_dir(CLAIM).exists()


async def test_faulty_standby_lets_a_killed_instance_restart(bench: DraBench, update: Update, empty):
    CLAIM.write(bench.claims)
    bench.dra.timers[timers.STANDBY_YIELD] = timers.NEVER_S
    await bench.start()
    new = update(driver_root=empty)
    await until_unready(new, "no libnvidia-ml.so.1")

    bench.dra.kill()

    async def has_yielded() -> bool:
        return any(entry["event"] == "waiting for the killed instance to restart" for entry in new.entries())

    await polling.until(has_yielded)
    await bench.start()
    assert [device.device_name for device in await bench.prepare(CLAIM)] == ["vgpu-5"]
    await until_unready(new, "no libnvidia-ml.so.1")


async def test_faulty_standby_takes_over_from_a_killed_instance_that_does_not_restart(bench: DraBench, update: Update, empty):
    await bench.start()
    await until_unready(update(driver_root=empty), "no libnvidia-ml.so.1")

    bench.dra.kill()

    await bench.until_phase("serving")
    assert "no libnvidia-ml.so.1" in (await bench.dra.debug("state"))["gpu_fault"]


async def test_directory_that_kubelet_does_not_use_stops_the_update(bench: DraBench, update: Update, empty):
    for name in ("plugins", "plugins_registry", "pod-resources"):
        (empty / name).mkdir()
    await bench.start()

    await until_unready(update(kubelet_dir=empty), f"kubelet does not use {empty}")


async def test_unwritable_cdi_directory_stops_the_update_until_it_is_repaired(bench: DraBench, update: Update, empty):
    await bench.start()
    new = update(cdi_dir=empty)
    await new.stands_by()

    empty.rmdir()
    await polling.until(lambda: asyncio.to_thread(logged_reasons, new))
    await until_unready(new, f"{empty} is not writable")

    empty.mkdir()
    await new.stands_by()


def another_manager_dir(bench: DraBench, directory: Path, *, has_library: bool = True) -> dict[str, Path]:
    """Returns the options for a manager directory without claims."""
    if has_library:
        shutil.copytree(bench.node.manager_dir, directory, ignore=shutil.ignore_patterns("claims", "*.sock"), dirs_exist_ok=True)
    return {"manager_dir": directory, "host_manager_dir": directory}


async def test_another_manager_directory_stops_the_update_until_the_node_is_drained(bench: DraBench, update: Update, empty):
    """Its writer lock is free. If it served, it would remove the CDI specs of the claims that it does not know."""
    for manifest in (CLAIM, ANOTHER_CLAIM):
        manifest.write(bench.claims)
    options = another_manager_dir(bench, empty)
    await bench.start()
    await bench.prepare(CLAIM)
    before = trees.stamps(*bench.roots)

    new = update(**options)
    await until_unready(new, "the active dra-plugin keeps its claims in another manager directory")
    assert trees.stamps(*bench.roots) == before
    await bench.ensure(CLAIM, Container())

    await bench.unprepare(CLAIM)
    await take_over(bench, new)
    await bench.prepare(ANOTHER_CLAIM)
    assert (empty / "claims" / ANOTHER_CLAIM.uid).is_dir()


@pytest.mark.usefixtures("external")
async def test_missing_library_stops_the_update_until_it_is_installed(bench: DraBench, update: Update, empty):
    await bench.start()

    new = update(**another_manager_dir(bench, empty, has_library=False))
    await until_unready(new, "the enforcement library is not installed on this node")

    for name in ("registry/device-client", "ld.so.preload", "libvgpu-control.so"):
        shutil.copy(bench.node.manager_dir / name, empty / name)
    await new.stands_by()


async def test_library_that_the_active_instance_lacks_too_does_not_stop_the_update(bench: DraBench, update: Update, external):
    external.unlink()
    await bench.start()

    await take_over(bench, update())

    assert "is missing" in (await bench.dra.debug("state"))["limits_fault"]


@pytest.mark.usefixtures("external")
async def test_pool_of_whole_gpus_needs_no_library(bench: DraBench, server: ApiServer, update: Update, empty, tmp_path):
    bench.dra.environment["VGPU_CONFIG_DIR"] = str(write_configurations(tmp_path / "pools", default="deviceKind: gpu"))
    await bench.start()

    await update(**another_manager_dir(bench, empty, has_library=False)).stands_by()


async def test_pool_of_memory_only_shares_needs_no_library(
    bench: DraBench, server: ApiServer, update: Update, external, native, tmp_path
):
    pools = write_configurations(tmp_path / "pools", default="memoryOnlyShares: true")
    bench.dra.environment |= {"VGPU_CONFIG_DIR": str(pools), "VGPU_FEATURE_GATES": GATE}
    install_driver(bench, native)
    external.unlink()
    await bench.start()
    assert (await bench.dra.debug("state"))["limits_fault"] is None

    await update().stands_by()


async def test_healthy_standby_writes_nothing(bench: DraBench, server: ApiServer, update: Update, tmp_path):
    bench.dra.environment["VGPU_CONFIG_DIR"] = str(write_configurations(tmp_path / "old", default="deviceCoresRatio: 200"))
    await bench.start()
    before = trees.stamps(*bench.roots), server.slices

    await update(config_dir=write_configurations(tmp_path / "new", default="deviceCoresRatio: 300")).stands_by()

    assert (trees.stamps(*bench.roots), server.slices) == before


@pytest.mark.parametrize(
    ("verb", "status", "request_"),
    [
        ("version", 401, "GET /version"),
        ("get", 403, "GET /api/v1/nodes/node-a"),
        ("list", 403, "GET /apis/resource.k8s.io/v1/resourceslices"),
        ("watch", 403, "watch /apis/resource.k8s.io/v1/resourceslices"),
        ("rehearse", 403, "POST /apis/resource.k8s.io/v1/resourceslices"),
    ],
)
async def test_rejected_request_stops_the_update_until_it_is_allowed(
    bench: DraBench, server: ApiServer, update: Update, tmp_path, verb, status, request_
):
    """The new pod has an API server of its own, because the stand-in cannot tell accounts apart."""
    await bench.start()
    strict = ApiServer(node="node-a")
    strict.fail_next(verb, status, times=1000)
    (tmp_path / "new").mkdir()

    async with strict.serve() as address:
        new = update(cluster_environment(tmp_path / "new", address, node="node-a"))
        await until_unready(new, f"the API server rejected {request_}: {status}")

        strict.heal()
        await new.stands_by()
        assert strict.writes == 0


async def test_wrong_node_name_stops_the_update(bench: DraBench, server: ApiServer, update: Update):
    await bench.start()

    await until_unready(update(node_name="node-b"), 'nodes "node-b" not found')


async def test_missing_credentials_stop_the_update(bench: DraBench, server: ApiServer, update: Update, empty):
    await bench.start()

    await until_unready(update({"KUBECONFIG": str(empty / "none")}), "cannot configure the API server connection")


async def test_missing_credentials_stop_an_update_without_a_standby(bench: DraBench, server: ApiServer, update: Update, empty):
    """With `maxSurge: 0`, the old pod is gone before the new one starts."""
    new = update({"KUBECONFIG": str(empty / "none")})
    await bench.until_phase("serving")

    async def has_reason() -> bool:
        status, text = await new.answer("/readyz")
        assert status == 503
        return "cannot configure the API server connection" in text

    await polling.until(has_reason)


async def test_api_server_that_the_active_instance_cannot_reach_either_does_not_stop_the_update(
    bench: DraBench, server: ApiServer, update: Update
):
    await bench.start()
    server.fail_next("version", 503, times=1000)
    server.wipe()

    await update().stands_by()

    assert await bench.dra.answer("/readyz") == (200, "ok\n")


async def test_configuration_that_only_the_new_instance_rejects_stops_the_update(
    bench: DraBench, server: ApiServer, update: Update, tmp_path
):
    bench.dra.environment["VGPU_CONFIG_DIR"] = str(write_configurations(tmp_path / "pools", default="deviceKind: vgpu"))
    await bench.start()

    new = update(feature_gates="VGPUSupport=false,NRISupport=false,DevicePluginClientMode=false", require_nri="false")

    await until_unready(new, "the node has no valid configuration yet")


@pytest.mark.parametrize(
    ("content", "label"), [("deviceCoresRatio: lots", "dev"), ("deviceCoresRatio: 300", "typo")], ids=["content", "label"]
)
async def test_invalid_configuration_does_not_stop_an_update_that_keeps_the_last_valid_one(
    bench: DraBench, server: ApiServer, update: Update, tmp_path, content, label
):
    pools = write_configurations(tmp_path / "pools", dev="deviceCoresRatio: 300")
    bench.dra.environment["VGPU_CONFIG_DIR"] = str(pools)
    server.nodes.label(POOL_LABEL, "dev")
    await bench.start()
    write_configurations(pools, dev=content)
    server.nodes.label(POOL_LABEL, label)

    await take_over(bench, update())

    state = await bench.dra.debug("state")
    assert "the last valid one stays in effect" in state["configuration_fault"]
    assert state["published_capacities"]["vgpu-0"]["cores"]["value"] == "300"


@pytest.mark.parametrize(("variable", "missing"), [("VGPU_MANAGER_DIR", "claims"), ("VGPU_RUN_DIR", "registrations")])
async def test_registry_that_does_not_see_a_directory_of_dra_plugin_stops_the_update(
    bench: DraBench, native: Path, empty, variable, missing
):
    host = bench.host
    paths = StackPaths(claims=bench.claims, nri_socket=empty, proc_root=host.proc_root, cgroup_root=host.cgroup_root)
    new = forked_stack(make_stack(bench.node, paths), native=native).registry
    await bench.start()
    new.start()
    await new.ready()
    (empty / "registry").symlink_to(bench.node.run_dir / "registry")
    old = new.succeed(**{variable: str(empty)})

    async def has_reason() -> bool:
        with suppress(OSError, aiohttp.ClientError):
            status, text = await read_page(waiting_socket(new.debug_socket, new.pid), "/readyz")
            assert status == 503
            return text.startswith(f"{empty / missing} is missing")
        return False

    try:
        await polling.until(has_reason)
        (empty / missing).mkdir()
        await new.stands_by()
    finally:
        old.kill()
        new.kill()
