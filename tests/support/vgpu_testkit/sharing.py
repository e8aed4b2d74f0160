"""A claim's configuration for time-slicing and MPS, in NVIDIA's format."""

from typing import Any

NVIDIA = "gpu.nvidia.com"


def time_slicing(interval: str) -> dict[str, Any]:
    return {"strategy": "TimeSlicing", "timeSlicingConfig": {"interval": interval}}


def mps(**settings: Any) -> dict[str, Any]:
    return {"strategy": "MPS", "mpsConfig": settings}


def config(sharing: dict[str, Any], *requests: str, driver: str = "manager.nvidia.com") -> dict[str, Any]:
    """An entry of `spec.devices.config`. Without `requests` it applies to all."""
    parameters = {"apiVersion": "resource.nvidia.com/v1beta1", "kind": "GpuConfig", "sharing": sharing}
    return {"opaque": {"driver": driver, "parameters": parameters}} | ({"requests": list(requests)} if requests else {})
