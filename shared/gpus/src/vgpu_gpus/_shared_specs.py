"""The names of the CDI specs that all claims of a node share, and which claim a device in them belongs to.

The names look like those of claims that do not exist. Earlier releases therefore delete these specs at startup, before they write
one spec per claim. A spec that stayed would define each device a second time, and the runtime rejects such a device.
"""

from __future__ import annotations

from typing import Final

WHOLE: Final = "shared.gpu"  # whole GPUs and MIG devices
SHARES: Final = "shared.vgpu"
MEMORY_ONLY: Final = "shared.memory-only"
NAMES: Final = (WHOLE, SHARES, MEMORY_ONLY)
MAX_BYTES: Final = 64 << 20
_UID_LENGTH: Final = 36


def claim_of_device(name: str) -> str:
    """The claim UID with which the name of a CDI device starts, as text."""
    return name[:_UID_LENGTH]
