"""Which part of its GPU a MIG device has, according to its name and attributes in a ResourceSlice. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

ALL_MEDIA_SUFFIX = "+me.all"  # of a profile that takes every media engine of its GPU

_COMPUTE = re.compile(r"(\d+)[cg]\.", re.ASCII)
_NAME = re.compile(r"gpu-\d+-mig-\d+-(\d{1,2})-(\d{1,2})\Z", re.ASCII)
# Source: NVIDIA Multi-Instance GPU User Guide (r610), "Supported GPUs", the maximum number of instances.
_COMPUTE_SLICES_BY_MODEL = {"A30": 4, "RTX PRO 6000": 4, "RTX PRO 5000": 2, "RTX PRO 4500": 2}
_USUAL_COMPUTE_SLICES = 7


def compute_percent(profile: str, model: str, *, if_unknown: int = 100) -> int:
    """The part of the GPU's compute that a profile such as "1g.10gb" or "1c.3g.40gb" has. `if_unknown` for any other name."""
    found = _COMPUTE.match(profile)
    slices = next((count for name, count in _COMPUTE_SLICES_BY_MODEL.items() if name in model), _USUAL_COMPUTE_SLICES)
    return min(100 * int(found[1]) // slices, 100) if found else if_unknown


def is_placement(attributes: Mapping[str, Any]) -> bool:
    """Whether a device with these attributes, as in a ResourceSlice, is a MIG instance that is created on demand."""
    return attributes.get("type") == {"string": "mig"} and attributes.get("uuid") == {"string": ""}


@lru_cache(maxsize=4096)
def memory_slices(device: str) -> range:
    """Those of a device named gpu-MINOR-mig-PROFILE-START-SIZE. Empty for any other device."""
    found = _NAME.match(device)
    return range(int(found[1]), int(found[1]) + int(found[2])) if found else range(0)
