"""A hang delays only the calls that need what hangs: a claim source, NVML, or a container that does not end.

Each hang lasts until the test ends it, so a call that returns has not waited for it.
"""

import asyncio
import errno
import json
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from aiohttp import web

from vgpu_simulator import polling
from vgpu_simulator.kubelet import wire
from vgpu_simulator.kubelet.values import KubeletRefusal, Timings
from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.api.environment import cluster_environment
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.api.tls import check_outage_is_reported
from vgpu_testkit.dra.bench import DRIVER, Container, DraBench, half_a_gpu
from vgpu_testkit.zygote import timers

# Manifests are searched in the order of their names: what hangs is found last.
HELD = half_a_gpu("zz-held", device="vgpu-1", uid="11111111-0f8a-4f57-9d0e-6a6d1b2c7e10")
FREE = half_a_gpu("free", device="vgpu-2", uid="22222222-0f8a-4f57-9d0e-6a6d1b2c7e10")
CONTAINER = Container()
NODE = "node-a"


async def get_info(bench: DraBench) -> str:
    socket = str(bench.node.kubelet_dir / f"plugins_registry/{DRIVER}-reg.sock")
    async with wire.dialled(socket, Timings()) as channel:
        return (await wire.get_info(channel, socket=socket, timeout_s=PATIENCE_S)).name


async def test_claim_is_prepared_while_another_manifest_cannot_be_read(bench: DraBench) -> None:
    FREE.write(bench.claims)
    pipe = bench.claims / "research.zz-held.json"
    os.mkfifo(pipe)
    await bench.start()

    async with asyncio.TaskGroup() as group:
        held = group.create_task(bench.prepare(HELD))
        writer = await _writer_of(pipe)  # it has a reader now, which reads until the writer closes it
        await bench.prepare(FREE)
        await bench.unprepare(FREE)
        assert await get_info(bench) == DRIVER
        assert not held.done()
        with os.fdopen(writer, "w") as file:
            file.write(json.dumps(HELD.document()))

    assert [device.device_name for device in held.result()] == ["vgpu-1"]


async def test_claim_is_prepared_while_the_api_server_holds_another(bench: DraBench, tmp_path: Path) -> None:
    async with _api_server({HELD.name: HELD, FREE.name: FREE}, holds=HELD.name) as (address, release):
        bench.dra.environment |= cluster_environment(tmp_path, address, node=NODE)
        await bench.start()

        async with asyncio.TaskGroup() as group:
            held = group.create_task(bench.prepare(HELD))
            await polling.until(_is_waiting(release))
            assert await get_info(bench) == DRIVER
            await bench.prepare(FREE)
            assert not held.done()
            release.set()

    assert [device.device_name for device in held.result()] == ["vgpu-1"]


async def test_claim_is_rejected_if_the_api_server_is_unavailable_or_does_not_have_it(bench: DraBench, tmp_path: Path) -> None:
    bench.dra.timers |= dict.fromkeys(timers.PREPARE_RETRIES, timers.NEVER_S)  # no retry fits before the deadline
    async with _api_server({FREE.name: FREE}, holds="") as (address, _):
        bench.dra.environment |= cluster_environment(tmp_path, address, node=NODE)
        await bench.start()
        with pytest.raises(KubeletRefusal, match="ResourceClaim research/zz-held no longer exists"):
            await bench.prepare(HELD)
        with pytest.raises(KubeletRefusal, match="API server unreachable"):
            await bench.prepare(half_a_gpu("broken"))
        await bench.prepare(FREE)

    with pytest.raises(KubeletRefusal, match="API server unreachable"):
        await bench.prepare(HELD)
    await bench.unprepare(FREE)


async def test_lost_api_server_is_reported_without_a_restart(bench: DraBench, tmp_path: Path) -> None:
    bench.dra.environment["VGPU_CLAIMS_FROM"] = "api"

    await check_outage_is_reported(bench.dra, tmp_path)


async def test_nvml_hung_before_the_start_leaves_get_info_and_unprepare(bench: DraBench) -> None:
    for manifest in (FREE, HELD):
        manifest.write(bench.claims)
    await bench.start()
    await bench.prepare(FREE)
    bench.dra.kill()
    bench.node.hang("*")
    bench.dra.timers[timers.FIRST_INVENTORY] = 0.01

    bench.dra.start()
    await bench.until_phase("serving")

    assert await get_info(bench) == DRIVER
    assert "NVML has not responded" in (await bench.dra.debug("state"))["gpu_fault"]
    assert bench.kubelet is not None
    await bench.kubelet.until(lambda: bool(bench.kubelet and bench.kubelet.connected_endpoints(DRIVER)))
    with pytest.raises(KubeletRefusal, match="NVML has not responded"):
        await bench.prepare(HELD)
    await bench.unprepare(FREE)
    assert not bench.cdi_devices(FREE)
    assert bench.dra.stop() == 0


async def test_nvml_hung_after_the_start_leaves_everything(bench: DraBench) -> None:
    FREE.write(bench.claims)
    bench.dra.environment["VGPU_GPU_POLL"] = "0.05"
    await bench.start()
    bench.node.hang("*")

    assert await get_info(bench) == DRIVER
    await bench.prepare(FREE)
    await bench.ensure(FREE, CONTAINER)
    await bench.calls.release(CONTAINER.runtime_id, 2)
    await bench.unprepare(FREE)


async def test_unprepare_waits_for_a_running_container_and_other_claims_do_not(bench: DraBench) -> None:
    for manifest in (FREE, HELD):
        manifest.write(bench.claims)
    await bench.start()
    await bench.prepare(HELD)
    await bench.ensure(HELD, CONTAINER)
    bench.run(CONTAINER)
    await bench.record_start(CONTAINER)

    with pytest.raises(KubeletRefusal, match=r"container train of pod research/two-workers-0 is still running"):
        await bench.unprepare(HELD)

    await bench.prepare(FREE)
    assert bench.cdi_devices(HELD)
    bench.end(CONTAINER)
    await bench.unprepare(HELD)
    assert not bench.claim_dir(HELD).exists()


@pytest.mark.usefixtures("mounted_front")
async def test_forty_claims_at_once_are_all_prepared_and_unprepared(bench: DraBench) -> None:
    manifests = [_a_fifth(n) for n in range(40)]
    for manifest in manifests:
        manifest.write(bench.claims)
    await bench.start()
    empty = bench.picture()

    devices = await bench.prepare(*manifests)

    assert [device.device_name for device in devices] == [f"vgpu-{n % 8}" for n in range(40)]
    await bench.unprepare(*manifests)
    await bench.until_trash_is_empty()
    assert bench.picture() == empty


def _a_fifth(number: int) -> Manifest:
    claim = half_a_gpu(f"claim-{number}", device=f"vgpu-{number % 8}", uid=f"{number:08d}-0f8a-4f57-9d0e-6a6d1b2c7e10")
    return replace(claim, shares=tuple(replace(share, cores="20") for share in claim.shares))


async def _writer_of(pipe: Path) -> int:
    """Returns a descriptor to write to the pipe, as soon as the pipe has a reader."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            try:
                return os.open(pipe, os.O_WRONLY | os.O_NONBLOCK)
            except OSError as exc:
                if exc.errno != errno.ENXIO:
                    raise
            await asyncio.sleep(0.01)


class _Held(asyncio.Event):
    """Releases the held claim when it is set. `is_waited_for` becomes true once the claim is requested."""

    is_waited_for = False


def _is_waiting(release: _Held) -> Callable[[], Awaitable[bool]]:
    async def is_waiting() -> bool:
        return release.is_waited_for

    return is_waiting


@asynccontextmanager
async def _api_server(claims: dict[str, Manifest], *, holds: str) -> AsyncIterator[tuple[str, _Held]]:
    """An API server that has these ResourceClaims and keeps the one named `holds` back."""
    release = _Held()

    async def get(request: web.Request) -> web.Response:
        name = request.match_info["name"]
        if name == holds:
            release.is_waited_for = True
            await release.wait()
        if name == "broken":
            assert request.transport is not None
            request.transport.close()
        if name not in claims:
            return web.json_response({"kind": "Status", "code": 404, "reason": "NotFound"}, status=404)
        return web.json_response(claims[name].document())

    app = web.Application()
    ApiServer(node=NODE).add_routes(app)
    app.router.add_get("/apis/resource.k8s.io/v1/namespaces/research/resourceclaims/{name}", get)
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1, handler_cancellation=True)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    try:
        yield f"http://127.0.0.1:{runner.addresses[0][1]}", release
    finally:
        release.set()
        await runner.cleanup()
