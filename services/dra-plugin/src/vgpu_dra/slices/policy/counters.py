"""The shared counters of a GPU, by which the scheduler knows which of its devices exclude each other. Pure.

Memory slices decide which devices can exist side by side. Other units, such as copy engines, follow from them, except for the
media engines of the `+me` profiles: only one instance of a GPU can have those.
"""

from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_dra.slices.policy.slice_limits import MAX_COUNTERS
from vgpu_gpus.inventory import Gpu

# Every GPU has counters for these memory slices, even if it has fewer. That keeps the counter sets, and so the pool's
# generation, as they are when a GPU gets other MIG devices. Only a few boards have more, such as the RTX PRO 6000 with 12.
ALL_SLICES = range(8)


def slices_of(gpu: Gpu) -> range:
    """The memory slices that the GPU's devices can occupy."""
    return range(max((ALL_SLICES.stop, *(placement.slices.stop for placement in (*gpu.mig_placements, *gpu.mig_devices)))))


def counter_set(gpu: Gpu, *, has_media: bool) -> Document:
    """Returns the GPU's counter set. Memory slices beyond Kubernetes' limit get no counter, so their devices are withheld."""
    return {"name": _name(gpu), "counters": _counters(slices_of(gpu)[: MAX_COUNTERS - has_media], has_media=has_media)}


def consumes_counters(gpu: Gpu, slices: range, *, has_media: bool = False) -> Document:
    """Returns the `consumesCounters` field of a device that occupies these memory slices."""
    return {"consumesCounters": [{"counterSet": _name(gpu), "counters": _counters(slices, has_media=has_media)}]}


def _counters(slices: range, *, has_media: bool) -> Document:
    names = [*(f"memory-slice-{i}" for i in slices), *(("media-engines",) if has_media else ())]
    return {name: {"value": "1"} for name in names}


def _name(gpu: Gpu) -> str:
    """Returns the name of the GPU's counter set.

    Source: vgpu-manager pkg/kubeletplugin/partitions.go.
    """
    return f"gpu-{gpu.minor}-counter-set"
