"""One instance of nri-plugin from waiting for its lock to its end, and what its endpoint answers meanwhile."""

import asyncio
import fcntl
import os
from dataclasses import replace

import pytest

from vgpu_daemon import sockets
from vgpu_nri import app
from vgpu_nri.config import Config
from vgpu_testkit.nri import bench, messages
from vgpu_testkit.nri.fake_partitions import FakePartitions
from vgpu_testkit.nri.messages import ID
from vgpu_testkit.nri.runtime_end import RuntimeEnd

pytestmark = pytest.mark.usefixtures("virtual_time")


async def test_standby_is_ready_and_registers_only_once_the_lock_is_free(
    dra: FakePartitions, runtime: RuntimeEnd, config: Config, timing: app.Timing
) -> None:
    holder = os.open(config.lock, os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(holder, fcntl.LOCK_EX)
    async with bench.running(config, timing):
        await bench.until_page(config, "/debug/session", "another instance holds the plugin lock")
        assert await bench.page(config, "/readyz") == "ok\n"
        assert runtime.connections.empty()

        os.close(holder)

        await (await runtime.accept()).attach()


@pytest.mark.parametrize("kind", ["nothing", "file", "dead socket"])
async def test_standby_is_not_ready_without_the_runtimes_socket(
    runtime: RuntimeEnd, config: Config, timing: app.Timing, kind: str
) -> None:
    wrong = config.run_dir / "wrong.sock"
    if kind == "file":
        wrong.touch()
    elif kind == "dead socket":
        sockets.publish(wrong, mode=0o600).close()
    holder = os.open(config.lock, os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(holder, fcntl.LOCK_EX)

    async with bench.running(replace(config, nri_socket=str(wrong)), timing):
        await bench.until_page(config, "/debug/session", "another instance holds the plugin lock")
        assert (await bench.page(config, "/readyz")).startswith(f"the runtime does not listen on {wrong} (--nri-socket)")

        wrong.unlink(missing_ok=True)
        wrong.symlink_to(config.nri_socket)
        assert await bench.page(config, "/readyz") == "ok\n"
        assert runtime.connections.empty()

    os.close(holder)


async def test_standby_stops_when_asked(config: Config, timing: app.Timing) -> None:
    holder = os.open(config.lock, os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(holder, fcntl.LOCK_EX)

    async with asyncio.timeout(5), bench.running(config, timing):
        await bench.until_page(config, "/debug/session", "plugin lock")

    os.close(holder)


async def test_stop_lets_a_hook_be_answered(dra: FakePartitions, runtime: RuntimeEnd, config: Config, timing: app.Timing) -> None:
    dra.hung["EnsurePartition"] = asyncio.Event()
    stop = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(app.serve(config, stop, timing=timing))
        connection = await runtime.accept()
        await connection.attach()
        answer = tasks.create_task(connection.call("CreateContainer", messages.create()))
        await dra.wait_for("EnsurePartition")

        stop.set()
        dra.hung["EnsurePartition"].set()

    assert answer.result().code == 0


async def test_pages_show_partitions_calls_and_session_without_a_nonce(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None, config: Config
) -> None:
    connection = await runtime.accept()
    await connection.attach()
    await connection.call("CreateContainer", messages.create())
    await connection.call("CreateContainer", messages.create("f" * 64, env=()))

    (held,) = await bench.debug(config, "partitions")
    calls = await bench.debug(config, "calls")
    session = await bench.debug(config, "session")

    assert (held["container_id"], held["container"], held["claim_uid"]) == (ID, "team-a/train-0/train", messages.CLAIM)
    assert held["partition"] == f"{messages.POD_UID}_train"
    assert [(call["hook"], call["outcome"]) for call in calls] == [
        ("create", "not_ours"),
        ("create", "ok"),
        ("synchronize", "ok"),
        ("configure", "ok"),
    ]
    assert (session["state"], session["runtime"]) == ("synchronized", "containerd v2.1.9")
    for name in ("partitions", "calls", "session"):
        assert messages.NONCE not in await bench.page(config, f"/debug/{name}")
    assert 'vgpu_nri_hook_seconds_count{hook="create",outcome="ok"} 1.0' in await bench.page(config, "/metrics")
