"""The shared counters of a GPU, by which the scheduler knows which of its devices exclude each other. Pure.

Memory slices decide which devices can exist side by side. Other units, such as copy engines, follow from them, except for the
media engines of the `+me` profiles: only one instance of a GPU can have those.
"""

from __future__ import annotations

from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_gpus.inventory import Gpu

# MIG cuts a GPU's memory into at most this many slices; on a GPU with fewer, the others are never used. One number for
# all GPUs keeps the counter sets, and so the pool's generation, as they are when a GPU gets other MIG devices.
ALL_SLICES = range(8)


def counter_set(gpu: Gpu, *, has_media: bool) -> Document:
    """What the GPU has to give."""
    return {"name": _name(gpu), "counters": _counters(ALL_SLICES, has_media=has_media)}


def price(gpu: Gpu, slices: range, *, has_media: bool = False) -> Document:
    """The field of a device that says what it consumes."""
    return {"consumesCounters": [{"counterSet": _name(gpu), "counters": _counters(slices, has_media=has_media)}]}


def _counters(slices: range, *, has_media: bool) -> Document:
    names = [*(f"memory-slice-{i}" for i in slices), *(("media-engines",) if has_media else ())]
    return {name: {"value": "1"} for name in names}


def _name(gpu: Gpu) -> str:
    """Source: vgpu-manager pkg/kubeletplugin/partitions.go."""
    return f"gpu-{gpu.minor}-counter-set"
