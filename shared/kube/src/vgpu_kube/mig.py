"""Which part of its GPU a MIG device has, according to its name and attributes in a ResourceSlice. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

_COMPUTE = re.compile(r"(\d+)[cg]\.", re.ASCII)
_NAME = re.compile(r"gpu-\d+-mig-\d+-(\d{1,2})-(\d{1,2})\Z", re.ASCII)
_SLICES = 7
_WITH_FOUR = ("A30", "RTX PRO")


def compute_percent(profile: str, model: str) -> int:
    """The part that a profile such as "1g.10gb" or "1c.3g.40gb" has. 100 if the name has another form.

    Source: NVIDIA Multi-Instance GPU User Guide, "Supported MIG Profiles".
    """
    found = _COMPUTE.match(profile)
    slices = 4 if any(name in model for name in _WITH_FOUR) else _SLICES
    return min(100 * int(found[1]) // slices, 100) if found else 100


def is_placement(attributes: Mapping[str, Any]) -> bool:
    """Whether a device with these attributes, as in a ResourceSlice, is a MIG instance that is created on demand."""
    return attributes.get("type") == {"string": "mig"} and attributes.get("uuid") == {"string": ""}


@lru_cache(maxsize=4096)
def memory_slices(device: str) -> range:
    """Those of a device named gpu-MINOR-mig-PROFILE-START-SIZE. Empty for any other device."""
    found = _NAME.match(device)
    return range(int(found[1]), int(found[1]) + int(found[2])) if found else range(0)
