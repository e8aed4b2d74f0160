"""What each control daemon serves, and how much of a GPU one client may have.

device-plugin plans the daemons, and the container `mps` runs them. The plans pass between the two as a file, so the settings
are read in one process only.
"""

from collections.abc import Iterable

from vgpu_device.resources.values import Resource
from vgpu_device.settings.values import SharingKind
from vgpu_state.objects.sharing import DaemonPlan
from vgpu_state.units import MIB


def plan_daemons(resources: Iterable[Resource]) -> dict[str, DaemonPlan]:
    """A daemon for each resource that is shared by MPS, by the resource's name. Each client gets an equal part of a GPU."""
    return {
        resource.name: DaemonPlan(
            gpus=tuple(device.gpu.uuid for device in resource.devices),
            memory_mib=tuple(device.gpu.allocatable_bytes // resource.replicas // MIB for device in resource.devices),
            thread_percent=100 // resource.replicas,
        )
        for resource in resources
        if resource.shared_by is SharingKind.MPS and resource.devices
    }
