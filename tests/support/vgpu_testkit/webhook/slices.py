"""ResourceSlices as dra-plugin publishes them, for a webhook that needs no node."""

from typing import Any

Object = dict[str, Any]

DRIVER = "manager.nvidia.com"
H100 = "NVIDIA H100 80GB HBM3"
L4 = "NVIDIA L4"
_MEMORY_MIB = {H100: 81559, L4: 23034}
_RESERVE_MIB = 480  # recorded for the H100, and assumed for the L4


def gpu(number: int, model: str = H100) -> tuple[Object, Object]:
    """The two devices by which a GPU is published: for shares, and as a whole."""
    attributes = {
        "uuid": {"string": f"gpu-{number:08}-1111-2222-3333-444444444444"},
        "minor": {"int": number},
        "productName": {"string": model},
        "driverVersion": {"version": "550.90.7"},
        "resource.kubernetes.io/pciBusID": {"string": f"0000:{number:02}:00.0"},
        "resource.kubernetes.io/numaNode": {"int": 0},
    }
    share = {
        "name": f"vgpu-{number}",
        "allowMultipleAllocations": True,
        "attributes": {"type": {"string": "vgpu"}, "coreRatio": {"int": 100}, "memoryRatio": {"int": 100}, **attributes},
        "capacity": {"cores": {"value": "100"}, "memory": {"value": f"{_MEMORY_MIB[model] - _RESERVE_MIB}Mi"}},
    }
    whole = {
        "name": f"gpu-{number}",
        "attributes": {"type": {"string": "gpu"}, **attributes},
        "capacity": {"memory": {"value": f"{_MEMORY_MIB[model]}Mi"}},
    }
    return share, whole


def slice_of(node: str, *gpus: tuple[Object, Object]) -> Object:
    """The ResourceSlice of a node with these GPUs."""
    return {
        "metadata": {"name": f"{node}-slice"},
        "spec": {
            "driver": DRIVER,
            "nodeName": node,
            "pool": {"name": node, "generation": 1, "resourceSliceCount": 1},
            "devices": [device for devices in gpus for device in devices],
        },
    }
