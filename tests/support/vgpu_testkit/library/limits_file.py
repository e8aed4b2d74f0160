"""The limits file of a test's container."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from vgpu_state.container_abi import CompatibilityMode
from vgpu_state.files.vgpu_config import Limits, Slot, encode_limits

OWN_PIDS = CompatibilityMode.CGROUP_V2.number(sees_own_pids=True)
"""The compatibility mode in which the library does not register, and NVML lists processes by their own PIDs."""


def encode_limits_file(slots: Mapping[int, Slot], *, mode: int = OWN_PIDS, **changes: Any) -> bytes:
    """Returns the content of the file. `changes` are fields of Limits."""
    limits = Limits(
        pod_uid="0b5a1f6e-7c1d-4a52-9d3e-2f4b6c8d0e1a",
        pod_name="train",
        pod_namespace="default",
        container_name="main",
        driver_version="550.90.07",
        cuda_version=(12, 4),
        compatibility_mode=mode,
        slots=slots,
    )
    return encode_limits(replace(limits, **changes))
