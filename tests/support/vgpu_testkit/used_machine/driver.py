"""The used machine's GPUs in the simulated driver."""

from pathlib import Path

from vgpu_gpus.inventory import Gpu
from vgpu_simulator.node import mig
from vgpu_simulator.node.folders import Node, build_node
from vgpu_state.units import MIB
from vgpu_testkit.kubectl.documents import Object
from vgpu_testkit.used_machine.scene import UsedMachine

_NVML_ARCHITECTURES = {"Pascal": 4, "Turing": 6, "Ampere": 7}


def build_used_node(root: Path, machine: UsedMachine, *, native: Path) -> Node:
    """Returns a simulated node below `root`. `vgpu_testkit.nvidia.desktop` starts a desktop on it."""
    node = build_node(root, fixture="rtx2070x1", native=native)
    node.update_nvml(lambda state: state.update(gpus=[state["gpus"][0] | _nvml_fields(gpu) for gpu in machine.gpus]))
    for gpu in machine.gpus[1:]:
        mig.make_device_node(node.dev_root / f"nvidia{gpu.minor}")
    return node


def _nvml_fields(gpu: Gpu) -> Object:
    return {
        "uuid": gpu.uuid,
        "name": gpu.name,
        "minor": gpu.minor,
        "memory_mib": gpu.memory_bytes // MIB,
        "reserved_mib": (gpu.reserved_bytes or 0) // MIB,
        "pci_bus_id": f"0000{gpu.traits.pci_bus_id}",
        "compute_capability": gpu.traits.compute_capability,
        "architecture": _NVML_ARCHITECTURES[str(gpu.traits.architecture)],
    }
