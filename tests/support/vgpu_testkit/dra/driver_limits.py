"""A `DraBench` whose driver limits GPU memory through the cgroup controller dmem."""

from dataclasses import replace
from pathlib import Path

from vgpu_simulator.node.manifests import Manifest
from vgpu_testkit.dra.bench import Container, DraBench
from vgpu_testkit.dra.extensions import run_unprivileged
from vgpu_testkit.host.dmem import FakeDmem, region

GATE = "DriverMemoryLimits=true"
DRIVER_VERSION = "615.71.09"


def install_driver(bench: DraBench, native: Path) -> tuple[FakeDmem, list[str]]:
    """Loads a driver that registers each GPU. Returns the kernel, and the regions by GPU index."""
    bench.node.unload_driver()
    bench.node.load_driver(DRIVER_VERSION, native=native)
    regions: list[str] = []
    bench.node.update_nvml(lambda state: regions.extend(region(gpu["pci_bus_id"]) for gpu in state["gpus"]))
    kernel = FakeDmem(bench.host.cgroup_root)
    kernel.register(*regions)
    return kernel, regions


def pod_cgroup(container: Container) -> str:
    return container.cgroup.rpartition("/")[0]


def memory_only(claim: Manifest) -> Manifest:
    """The same claim, of the DeviceClass vgpu-memory-only."""
    return replace(claim, shares=tuple(replace(share, device_class="vgpu-memory-only") for share in claim.shares))


async def start(bench: DraBench, kernel: FakeDmem, claim: Manifest, container: Container, *, memory_max: str = "4096") -> None:
    """Starts a container with a prepared claim. Its cgroups appear when kubelet and the runtime would create them."""
    kernel.make(pod_cgroup(container), memory_max="max")
    await bench.ensure(claim, container)
    kernel.make(container.cgroup, memory_max=memory_max)
    run_unprivileged(bench, container)
    await bench.record_start(container)
