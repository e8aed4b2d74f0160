"""The compute of a MIG device, which a ResourceSlice has only in the profile's name. Pure."""

from vgpu_kube import mig


def compute_percent(profile: str, *, model: str) -> int:
    """Returns the profile's part of the GPU, or 0 if unknown. The monitor's figure comes from NVML, and takes precedence."""
    return mig.compute_percent(profile, model, if_unknown=0)
