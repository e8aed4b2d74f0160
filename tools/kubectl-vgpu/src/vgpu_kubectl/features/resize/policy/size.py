"""An amount of a GPU's memory and compute."""

from __future__ import annotations

from dataclasses import dataclass

from vgpu_kube.budgets import Amount
from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_kubectl.model.amounts import format_quantity


@dataclass(frozen=True, slots=True, order=True)
class Size:
    """An amount of memory and compute. Sizes sort by memory, then by cores."""

    memory_bytes: int
    cores_percent: int

    def __add__(self, other: Size) -> Size:
        return Size(self.memory_bytes + other.memory_bytes, self.cores_percent + other.cores_percent)

    def __str__(self) -> str:
        return f"{memory_quantity(self.memory_bytes)} and {self.cores_percent} % of the compute"

    @property
    def amount(self) -> Amount:
        """Its charge against a budget."""
        return Amount(memory_bytes=self.memory_bytes, cores_percent=self.cores_percent)

    def or_more(self, other: Size) -> Size:
        """Returns the larger memory and the larger compute of the two sizes."""
        return Size(max(self.memory_bytes, other.memory_bytes), max(self.cores_percent, other.cores_percent))

    def fits_in(self, other: Size) -> bool:
        return self.memory_bytes <= other.memory_bytes and self.cores_percent <= other.cores_percent


ZERO = Size(0, 0)
MINIMUM = Size(MIN_MEMORY_BYTES, 1)


def memory_quantity(amount_bytes: int) -> str:
    """Formats the amount as a manifest or `--memory` accepts it. Shares are allocated in whole Mi."""
    return format_quantity(amount_bytes)
