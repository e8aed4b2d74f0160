"""The CDI devices that containers get, and the content of the files that define them. Pure: `cdi_writer` writes them.

Each CDI class has one file. kubelet caches our Allocate responses while a pod exists, and its containers may restart at any time.
So the file of the GPUs has all GPUs and MIG devices, by UUID and by index, regardless of the current settings.
Source: k8s-device-plugin, internal/cdi; CDI specification.
"""

from collections.abc import Mapping
from typing import Any

from vgpu_device.answers.host_files import HostFiles
from vgpu_device.resources.plan import mig_devices, whole_gpu
from vgpu_gpus.edits import Edits, encode_document, encode_edits
from vgpu_gpus.inventory import Inventory

_VENDOR = "k8s.device-plugin.nvidia.com"
_GPU, _IMEX_CHANNEL = "gpu", "imex-channel"
_ALL = "all"


def gpu_name(name: str) -> str:
    """The qualified name of a GPU or MIG device. `name` is its UUID or its index."""
    return f"{_VENDOR}/{_GPU}={name}"


def other_names(files: HostFiles) -> tuple[str, ...]:
    """The qualified names of the CDI devices that a container gets in addition to its GPUs."""
    channels = (f"{_VENDOR}/{_IMEX_CHANNEL}={number}" for number in files.imex_channels)
    return (*channels, *(f"{_VENDOR}/{extra}={_ALL}" for extra in files.extras))


def encode_files(inventory: Inventory, files: HostFiles) -> dict[str, bytes]:
    """The content of each file, by the file's name. Equal arguments give equal bytes. A class without devices has no file."""
    channels = {str(number): encode_edits((), nodes=[node]) for number, node in files.imex_channels.items()}
    extras = {
        str(extra): {_ALL: encode_edits([Edits(mounts=extra_files.mounts)], nodes=extra_files.nodes)}
        for extra, extra_files in files.extras.items()
    }
    driver = encode_edits([files.driver.driver_edits()], nodes=files.driver.control_nodes)
    return {
        f"{_VENDOR}-{name}.json": _encode(name, devices, common=driver if name == _GPU else {})
        for name, devices in {_GPU: _gpus(inventory, files), _IMEX_CHANNEL: channels, **extras}.items()
        if devices
    }


def _gpus(inventory: Inventory, files: HostFiles) -> dict[str, Any]:
    """The edits of each device, by UUID and by index. If a lost GPU's index was reused, the GPU that has it now wins."""
    devices = [device for gpu in inventory.gpus for device in (whole_gpu(gpu), *mig_devices(gpu))]
    return {
        name: encode_edits((), nodes=nodes)
        for device in devices
        if (nodes := files.nodes_of(device))
        for name in (str(device.uuid), device.index)
    }


def _encode(name: str, devices: Mapping[str, Any], *, common: Mapping[str, Any]) -> bytes:
    """A file of the class `name`. A container that gets one of its devices gets the `common` edits, too."""
    document = {
        "kind": f"{_VENDOR}/{name}",
        "containerEdits": common,
        "devices": [{"name": device, "containerEdits": edits} for device, edits in devices.items()],
    }
    return encode_document(document)
