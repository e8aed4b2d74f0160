"""The compute of a MIG device, which a ResourceSlice has only in the profile's name. Pure.

Source: NVIDIA's MIG User Guide (r610), "Supported GPUs", the maximum number of instances.
"""

from __future__ import annotations

import re

_PROFILE = re.compile(r"(\d)[cg]\.")  # "3g.40gb", or "1c.3g.40gb" for a part of that GPU instance
_SLICES_BY_MODEL = {"A30": 4, "RTX PRO 6000": 4, "RTX PRO 5000": 2, "RTX PRO 4500": 2}
_USUAL_SLICES = 7


def compute_percent(profile: str, *, model: str) -> int:
    """The profile's part of the GPU, or 0 if unknown. The monitor's figure comes from NVML, and takes precedence."""
    match = _PROFILE.match(profile)
    slices = next((count for name, count in _SLICES_BY_MODEL.items() if name in model), _USUAL_SLICES)
    return 100 * int(match[1]) // slices if match else 0
