"""With components/gpu-operator, an ordinary SIGTERM costs one read of the Node, whether or not the API server responds."""

import asyncio

import pytest

from vgpu_daemon import shutdown_barrier
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import DraBench, half_a_gpu


@pytest.mark.parametrize("failures", [0, 100], ids=["API server available", "API server unavailable"])
async def test_services_stop_without_waiting_for_a_prepared_claim(bench: DraBench, server: ApiServer, failures: int) -> None:
    bench.dra.environment |= {"VGPU_EVICT_FOR_DRIVER_UPGRADE": "true"}
    server.claims.put(half_a_gpu().document())
    await bench.start()
    await bench.prepare(half_a_gpu())
    server.fail_next("get", 503, times=failures)

    await shutdown_barrier.wait_for_release(bench.node.run_dir / "registrations")
    assert not bench.dra.has_ended  # kubelet may be restarting only registry
    code = await asyncio.to_thread(bench.dra.stop)

    assert (code, bench.claim_dir(half_a_gpu()).exists()) == (0, True)
    gave_up = [entry for entry in bench.dra.entries() if entry["event"] == "not waiting for pods to leave for a driver upgrade"]
    assert len(gave_up) == (2 if failures else 0)
