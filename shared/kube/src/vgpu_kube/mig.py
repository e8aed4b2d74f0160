"""Derives a MIG device's part of its GPU from its name and attributes in a ResourceSlice. Pure."""

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

ALL_MEDIA_SUFFIX = "+me.all"  # of a profile that takes every media engine of its GPU

_COMPUTE = re.compile(r"(\d+)[cg]\.", re.ASCII)
_GPU_INSTANCE = re.compile(r"(\d+)g\.(\d+)gb", re.ASCII)
_NAME = re.compile(r"gpu-\d+-mig-\d+-(\d{1,2})-(\d{1,2})\Z", re.ASCII)
# Source: NVIDIA Multi-Instance GPU User Guide (r610), "Supported GPUs", the maximum number of instances.
_COMPUTE_SLICES_BY_MODEL = {"A30": 4, "RTX PRO 6000": 4, "RTX PRO 5000": 2, "RTX PRO 4500": 2}
_USUAL_COMPUTE_SLICES = 7
# The RTX PRO 5000 also has a layout with four slices: 1g.12gb, 2g.24gb-me and 4g.48gb.
# Source: NVIDIA's mig-parted, builder_test.go (August 2026).
# It has 48 or 72 GB, so a quarter has at most 18 GB, and a half at least 24 GB.
_RTX_PRO_5000_QUARTER_GB = 18


def compute_percent(profile: str, model: str, *, if_unknown: int = 100) -> int:
    """Returns the percentage of the GPU's compute in a profile such as "1g.10gb" or "1c.3g.40gb".

    Returns `if_unknown` for a name of another form.
    """
    match = _COMPUTE.match(profile)
    return min(100 * int(match[1]) // _compute_slices(profile, model), 100) if match else if_unknown


def is_placement(attributes: Mapping[str, Any]) -> bool:
    """Whether a device with these attributes, as in a ResourceSlice, is a MIG instance that is created on demand."""
    return attributes.get("type") == {"string": "mig"} and attributes.get("uuid") == {"string": ""}


@lru_cache(maxsize=4096)
def memory_slices(device: str) -> range:
    """Returns the memory slices of a device named gpu-MINOR-mig-PROFILE-START-SIZE, or an empty range for any other device."""
    match = _NAME.match(device)
    return range(int(match[1]), int(match[1]) + int(match[2])) if match else range(0)


def _compute_slices(profile: str, model: str) -> int:
    """Returns the number of compute slices of the whole GPU, in the layout that `profile` belongs to."""
    instance = _GPU_INSTANCE.search(profile)
    if "RTX PRO 5000" in model and instance and int(instance[2]) <= int(instance[1]) * _RTX_PRO_5000_QUARTER_GB:
        return 4
    return next((count for name, count in _COMPUTE_SLICES_BY_MODEL.items() if name in model), _USUAL_COMPUTE_SLICES)
