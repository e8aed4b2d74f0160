"""Which resources CUDA's Multi-Process Service can share, and among how many containers."""

from vgpu_device.resources.values import Device, Resource

# The clients that one GPU can have, by its compute capability. Source: man nvidia-cuda-mps-control.
_VOLTA = (7, 0)
_MAX_CLIENTS = 48
_MAX_CLIENTS_BEFORE_VOLTA = 16


def why_not_shared(resource: Resource) -> str | None:
    """Why the Multi-Process Service cannot share this resource, and what to do. None if it can."""
    if any(device.mig is not None for device in resource.devices):
        return "it has MIG devices, which MPS cannot share; use sharing.timeSlicing, or set migStrategy to none"
    if unsized := [device for device in resource.devices if not device.gpu.memory_bytes]:
        return (
            f"NVML reports no memory size for GPU {unsized[0].index}, as for unified memory, so MPS cannot limit its clients; "
            "share it by sharing.timeSlicing"
        )
    old = [device for device in resource.devices if not _is_volta(device)]
    if old and len(old) < len(resource.devices):
        return (
            f"it mixes pre-Volta GPUs ({old[0].gpu.name}) with newer ones, and MPS would hide the older ones; use "
            "sharing.timeSlicing"
        )
    most = _MAX_CLIENTS_BEFORE_VOLTA if old else _MAX_CLIENTS
    if resource.replicas > most:
        return f"it has {resource.replicas} replicas, but MPS supports only {most} clients per GPU; set replicas to {most}"
    return None


def _is_volta(device: Device) -> bool:
    """Whether the GPU is of the generation Volta or newer. One whose generation is unknown counts as older."""
    traits = device.gpu.traits
    if traits.compute_capability is None:
        return traits.architecture not in (None, "Kepler", "Maxwell", "Pascal")
    return traits.compute_capability >= _VOLTA
