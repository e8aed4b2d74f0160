"""The measurements of device-plugin. It has a node of its own, with 16 GPUs and without claims.

No two of these GPUs are connected alike. So nothing makes the search for the best group shorter.
"""

import asyncio
import shutil
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from grpclib.client import UnaryUnaryMethod

from vgpu_benchmark import samples
from vgpu_benchmark.rounds import EMPTY, Measured, Size
from vgpu_benchmark.shipped import shipped_environment
from vgpu_proto import deviceplugin as api
from vgpu_simulator.kubelet.connection import KubeletChannel
from vgpu_simulator.node import mig
from vgpu_simulator.node.folders import Node
from vgpu_testkit.device.bench import GPU, DeviceBench, make_device_bench
from vgpu_testkit.kubelet.device_manager import DeviceManager
from vgpu_testkit.node.topologies import ACROSS_SOCKETS, ON_HOST_BRIDGE, ON_NUMA_NODE, ON_ONE_SWITCH, ON_SWITCHES, Machine

_SERVICE = "/v1beta1.DevicePlugin"
_GPUS = 16
_ASKED = 8  # of 16 GPUs, no other number makes more groups
_LONGEST_REST_S = 60.0
_LEVELS = (ON_ONE_SWITCH, ON_SWITCHES, ON_HOST_BRIDGE, ON_NUMA_NODE, ACROSS_SOCKETS)
_UNEVEN = Machine(
    numa_nodes=(0,) * _GPUS,
    levels=tuple(tuple(0 if a == b else _LEVELS[(a * a + b * b + a * b) % 5] for b in range(_GPUS)) for a in range(_GPUS)),
    nvlinks={(a, b): (a * a + b) % 3 % 2 for b in range(_GPUS) for a in range(b)},
)


async def measure(size: Size, native: Path, measured: Measured) -> None:
    """Adds the measurements to `measured`. Takes two minutes at most."""
    with _node(native) as bench:
        async with DeviceManager(bench.node.kubelet_dir).running() as kubelet:
            await _start(bench, kubelet, size, measured)
            await _ask(bench, kubelet, size, measured)
            await _rest(bench, kubelet, min(size.idle_s, _LONGEST_REST_S), measured)


@contextmanager
def _node(native: Path) -> Iterator[DeviceBench]:
    # The path must be short: the path of a unix socket has at most 107 bytes.
    root = Path(tempfile.mkdtemp(prefix="vb"))
    bench = make_device_bench(root, native=native)
    bench.plugin.environment |= shipped_environment(root / "shipped")
    _add_gpus(bench.node)
    try:
        yield bench
    finally:
        bench.plugin.stop()
        shutil.rmtree(root, ignore_errors=True)


def _add_gpus(node: Node) -> None:
    """Makes 16 GPUs of the 8 that the node has."""

    def double(state: dict[str, Any]) -> None:
        for number, gpu in enumerate(list(state["gpus"]), start=_GPUS // 2):
            places = {"minor": number, "uuid": f"{gpu['uuid'][:-2]}{number:02}", "pci_bus_id": f"00000001:{number:02X}:00.0"}
            state["gpus"].append({**gpu, **places})
            mig.make_device_node(node.dev_root / f"nvidia{number}")
        _UNEVEN.connect(state)

    node.update_nvml(double)


async def _start(bench: DeviceBench, kubelet: DeviceManager, size: Size, measured: Measured) -> None:
    """Measures the time from the start until the process is ready and kubelet has all GPUs."""
    for _ in range(size.restarts):
        bench.plugin.stop()
        await kubelet.until(lambda: not kubelet.endpoints(GPU))
        began = time.perf_counter()
        bench.plugin.start()
        await bench.plugin.ready()
        await kubelet.has_healthy(GPU, _GPUS)
        measured.add("start to ready, device-plugin", EMPTY, [(time.perf_counter() - began) * 1000])
    _note_memory(bench, "at first", measured)


async def _ask(bench: DeviceBench, kubelet: DeviceManager, size: Size, measured: Measured) -> None:
    """Measures the two calls that kubelet makes for a container, on one connection."""
    gpus = sorted(kubelet.health[GPU])
    (socket,) = kubelet.endpoints(GPU)
    channel = KubeletChannel(str(socket))
    prefer: UnaryUnaryMethod[api.PreferredAllocationRequest, api.PreferredAllocationResponse] = UnaryUnaryMethod(
        channel, f"{_SERVICE}/GetPreferredAllocation", api.PreferredAllocationRequest, api.PreferredAllocationResponse
    )
    allocate: UnaryUnaryMethod[api.AllocateRequest, api.AllocateResponse] = UnaryUnaryMethod(
        channel, f"{_SERVICE}/Allocate", api.AllocateRequest, api.AllocateResponse
    )
    preference = api.ContainerPreferredAllocationRequest(available_deviceIDs=gpus, allocation_size=_ASKED)
    container = api.ContainerAllocateRequest(devices_ids=gpus[:_ASKED])
    try:
        await _time_calls(
            lambda: prefer(api.PreferredAllocationRequest(container_requests=[preference])),
            size.lives,
            measured,
            what=f"GetPreferredAllocation of {_ASKED} of {_GPUS} GPUs, seen by kubelet",
        )
        await _time_calls(
            lambda: allocate(api.AllocateRequest(container_requests=[container])),
            size.lives,
            measured,
            what=f"Allocate of {_ASKED} GPUs, seen by kubelet",
        )
    finally:
        await channel.aclose()
    _note_memory(bench, f"after {2 * size.lives} calls", measured)


async def _time_calls(call: Callable[[], Awaitable[object]], count: int, measured: Measured, *, what: str) -> None:
    await call()  # the first one connects
    for _ in range(count):
        began = time.perf_counter()
        await call()
        measured.add(what, EMPTY, [(time.perf_counter() - began) * 1000])


async def _rest(bench: DeviceBench, kubelet: DeviceManager, rest_s: float, measured: Measured) -> None:
    """Measures what is done while nothing happens."""
    disturbed, used_ms = kubelet.connections + kubelet.messages[GPU], samples.cpu_ms(bench.plugin.pid)
    await asyncio.sleep(rest_s)
    used_ms = samples.cpu_ms(bench.plugin.pid) - used_ms
    measured.add("CPU at rest, device-plugin, percent of a core", EMPTY, [used_ms / rest_s / 10])
    disturbed = kubelet.connections + kubelet.messages[GPU] - disturbed
    measured.add("connections and messages to kubelet at rest, device-plugin", EMPTY, [disturbed])


def _note_memory(bench: DeviceBench, when: str, measured: Measured) -> None:
    measured.add("RSS, device-plugin, MiB", when, [samples.rss_mib(bench.plugin.pid)])
