"""Measures what the overrun check adds to an idle node with 80 shares: dra-plugin's CPU time, and its API requests.

    python overrun_check.py [--minutes 3]

Two dra-plugins run side by side, each with a simulated node and API server. One polls at the shipped interval, and the other
never does. Each container has one process on its GPU. NVML is the mock, so the time in NVIDIA's driver is not included.
"""

from __future__ import annotations

import argparse
import asyncio
import tempfile
import uuid
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from vgpu_benchmark import targets
from vgpu_benchmark.samples import cpu_ms
from vgpu_dra.overruns.watch import POLL_S
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_testkit.api.environment import cluster_environment
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench, make_bench, make_kubelet
from vgpu_testkit.zygote.timers import NEVER_S, OVERRUN_POLL

_NATIVE = Path(__file__).parents[1] / "build" / "native"
_GPUS, _SHARES = 8, 80
_FIRST_PID = 4_000_000
_TARGET_PERCENT = 1


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--minutes", type=int, default=3)  # whole ones, because other tasks run once a minute
    asyncio.run(_measure(60 * parser.parse_args().minutes))


async def _measure(seconds: float) -> None:
    async with _node(poll_s=NEVER_S) as (without, quiet_server), _node(poll_s=POLL_S) as (checked, server):
        await asyncio.sleep(2 * POLL_S)
        requests_before = _verbs(quiet_server), _verbs(server)
        percents = await asyncio.gather(_cpu_percent(without, seconds), _cpu_percent(checked, seconds))
        requests = _verbs(quiet_server) - requests_before[0], _verbs(server) - requests_before[1]
        pod_events = len(server.events.of("Pod"))
        named_s = await _time_to_event_s(checked, server)
    for name, percent, verbs in zip(("Without the check", "With the check"), percents, requests, strict=True):
        print(f"{name}: {percent:.2f} % of a core; API requests: {dict(verbs)}")
    print(targets.at_most("the added CPU time in percent of a core", percents[1] - percents[0], target=_TARGET_PERCENT))
    # The check can only write Events on pods. The other requests come from tasks with random pauses, and can differ.
    print(f"Events on the node, which has no nri-plugin: {[event['reason'] for event in server.events.of('Node')]}")
    print(targets.at_most("the Events on pods", pod_events, target=0))
    print(targets.at_most("the seconds from an overrun to its Event", named_s, target=15))


@asynccontextmanager
async def _node(*, poll_s: float) -> AsyncIterator[tuple[DraBench, ApiServer]]:
    server = ApiServer(node="node-a")
    with tempfile.TemporaryDirectory(prefix="vo") as folder:
        bench = make_bench(Path(folder), native=_NATIVE, options={"VGPU_GPU_POLL": "10"})
        async with server.serve() as address, make_kubelet(bench.node) as bench.kubelet:
            bench.dra.environment |= cluster_environment(Path(folder), address, node="node-a")
            bench.dra.timers = {OVERRUN_POLL: poll_s}  # all others are the shipped ones
            try:
                await bench.start()
                for number in range(_SHARES):
                    await _run_share(bench, server, number)
                bench.node.update_nvml(_add_processes)
                yield bench, server
            finally:
                bench.dra.kill()


async def _run_share(bench: DraBench, server: ApiServer, number: int) -> None:
    share = Share(request="gpu", device=f"vgpu-{number % _GPUS}", memory="4Gi", cores="10")
    claim = Manifest(name=f"claim-{number}", shares=(share,))
    container = Container(pod_uid=str(uuid.uuid4()), pid=_FIRST_PID + number)
    server.claims.put(claim.document())
    await bench.prepare(claim)
    await bench.ensure(claim, container)
    bench.run(container)
    await bench.record_start(container)


def _add_processes(state: dict[str, Any]) -> None:
    for index, gpu in enumerate(state["gpus"]):
        gpu["processes"] = [{"pid": _FIRST_PID + number, "used_mib": 3000} for number in range(index, _SHARES, _GPUS)]
        gpu["used_mib"] = 3000 * len(gpu["processes"])


def _verbs(server: ApiServer) -> Counter[str]:
    return Counter(request.verb for request in server.requests)


async def _cpu_percent(bench: DraBench, seconds: float) -> float:
    before_ms = cpu_ms(bench.dra.pid)
    await asyncio.sleep(seconds)
    return (cpu_ms(bench.dra.pid) - before_ms) / seconds / 10


async def _time_to_event_s(bench: DraBench, server: ApiServer) -> float:
    """Also shows that the check was running."""
    clock = asyncio.get_running_loop().time
    bench.node.update_nvml(lambda state: state["gpus"][0]["processes"][0].update(used_mib=9000))
    began_s = clock()
    await server.until(lambda: any(event["reason"] == "VgpuMemoryOverrun" for event in server.events.of("Pod")))
    return clock() - began_s


if __name__ == "__main__":
    main()
