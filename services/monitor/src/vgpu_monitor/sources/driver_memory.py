"""Reads the GPU memory limit and usage that the kernel has for each container, from the cgroup controller dmem."""

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from vgpu_daemon.kernel import dmem
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_monitor.policy.driver_limits import DmemReading, DriverMemory
from vgpu_monitor.policy.facts import ClaimFacts, GpuFacts
from vgpu_state.claims import Binding, Enforcement, HolderState
from vgpu_state.errors import NotReady


class CgroupMemory:
    """The cgroups below `cgroup_root`, which `procfs` reads too. Only one thread at a time may read."""

    def __init__(self, cgroup_root: Path, procfs: Procfs) -> None:
        self._capacity = cgroup_root / "dmem.capacity"
        self._procfs = procfs

    def read(self, claims: Collection[ClaimFacts], gpus: GpuFacts) -> DriverMemory:
        """The readings of the running containers. Reads no file unless the GPU driver limits a claim.

        Raises:
            NotReady: the host's cgroups are not mounted.
        """
        if all(claim.record.enforcement is Enforcement.LIBRARY for claim in claims):
            return {}
        # Only the root cgroup has this file. In the monitor's own cgroup namespace, every container would seem to have exited.
        if not self._capacity.exists():
            raise NotReady(
                f"{self._capacity} is missing; to mount the host's /sys/fs/cgroup in the monitor, add "
                "components/driver-memory-limits (Helm: components.driver-memory-limits=true)"
            )
        bindings = {binding.runtime_id: binding for claim in claims for binding in claim.bindings if binding.is_started}
        addresses = {gpu.use.uuid: gpu.pci_bus_id for gpu in gpus.gpus if gpu.pci_bus_id}
        return {
            (runtime_id, uuid): reading
            for runtime_id, binding in bindings.items()
            if binding.state is HolderState.CREATED
            for uuid, reading in self._read(binding, addresses)
        }

    def _read(self, binding: Binding, addresses: Mapping[str, str]) -> Iterator[tuple[str, DmemReading]]:
        cgroup = self._procfs.cgroup_directory(binding.cgroup, binding.runtime_id)
        if cgroup is None:
            return
        limits, usage = dmem.read_limits(cgroup), dmem.read_usage(cgroup)
        # Checked last: the files of a container that exits during the read look like a missing limit.
        if not self._procfs.has_processes(binding.cgroup, binding.runtime_id):
            return
        for uuid, address in addresses.items():
            limit, used = (by_region.get(dmem.find_region(by_region, address) or "") for by_region in (limits, usage))
            yield uuid, DmemReading(limit_bytes=limit, used_bytes=used)
