"""Decides the limits of a GPU's borrowers, and which of them to stop. Pure.

The enforcement library reports a container's limit minus its usage as free. So a borrower's limit is what it can really get:

    limit = share + the memory that no share has reserved and nothing else uses, up to its maximum

Example: a GPU publishes 7000 MiB. `llm` and `photos` have shares of 500 MiB with a maximum of 6000, and `media` has 1000. That
leaves 5000, so both limits are 5500. Once `llm` uses 4500, it has borrowed 4000, and the limit of `photos` falls to 1500. The
total that both see stays 5500.

The same memory is available to every borrower until one takes it. So two can take it within one poll, and a new share can reserve
it. That alone harms no program. A borrower is stopped only when the GPU has less free memory than the shares in use may still
allocate, because a program cannot be made to free memory.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace

from vgpu_state.ids import RuntimeId
from vgpu_state.units import MIB

# Stays free for a process's first CUDA context, which may exceed a limit. Free memory that the ratio holds back counts toward it.
CONTEXT_BYTES = 384 * MIB


@dataclass(frozen=True, slots=True, kw_only=True)
class Borrower:
    """A container that may borrow on a GPU, and can be stopped. `used_bytes` is None if it is unknown."""

    runtime_id: RuntimeId
    share_bytes: int
    max_bytes: int
    limit_bytes: int
    used_bytes: int | None

    @property
    def borrowed_bytes(self) -> int:
        """The usage above the share. If it is unknown, the most that it can be."""
        return max((self.max_bytes if self.used_bytes is None else self.used_bytes) - self.share_bytes, 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuState:
    """The memory of one GPU.

    `published_bytes` is the capacity for shares. `held_back_bytes` is the rest of the GPU, which the memory ratio leaves to
    others. `reserved_bytes` is the sum of the shares in use. `expected_bytes` is for the idle shares, and those that may come
    back. It is not lent, but stops no borrower.

    `overrun_bytes` is what containers that do not borrow use above their shares, and `outside_bytes` the memory of processes
    without a share. `unattributed_bytes` is used, but by no process: managed memory, which the driver evicts when it must, or
    that of a container that has just exited. It may be a borrower's own, so it only keeps limits from rising. NVML counts memory
    that processes share for each of them, so any container's usage may be too high by `counted_twice_bytes`.
    """

    published_bytes: int
    reserved_bytes: int
    borrowers: tuple[Borrower, ...]
    held_back_bytes: int = 0
    expected_bytes: int = 0
    overrun_bytes: int = 0
    outside_bytes: int = 0
    unattributed_bytes: int = 0
    counted_twice_bytes: int = 0
    is_certain: bool = True

    @property
    def borrowed_bytes(self) -> int:
        return sum(borrower.borrowed_bytes for borrower in self.borrowers)

    def without(self, runtime_ids: Collection[RuntimeId]) -> GpuState:
        """Returns the state after these borrowers have exited. Their shares stay reserved."""
        return replace(self, borrowers=tuple(borrower for borrower in self.borrowers if borrower.runtime_id not in runtime_ids))

    def after_exit(self, runtime_ids: Collection[RuntimeId]) -> GpuState:
        """Returns the state after these borrowers have exited, in which their shares are idle."""
        idle_bytes = sum(
            borrower.share_bytes for borrower in self.borrowers if borrower.runtime_id in runtime_ids and borrower.used_bytes
        )
        return replace(
            self.without(runtime_ids),
            reserved_bytes=self.reserved_bytes - idle_bytes,
            expected_bytes=self.expected_bytes + idle_bytes,
        )


def plan_limits(gpu: GpuState) -> dict[RuntimeId, int]:
    """Returns the limit of each borrower. With uncertain usage, none rises."""
    limits = {}
    for borrower in gpu.borrowers:
        highest_bytes = _limit_bytes(gpu, borrower, foreign_bytes=gpu.outside_bytes)
        safe_bytes = _limit_bytes(gpu, borrower, foreign_bytes=gpu.outside_bytes + gpu.unattributed_bytes)
        limits[borrower.runtime_id] = min(max(borrower.limit_bytes, safe_bytes if gpu.is_certain else 0), highest_bytes)
    return limits


def plan_totals(gpu: GpuState, *, idle_bytes: int) -> dict[RuntimeId, int]:
    """Returns the limit that each borrower would have on an idle GPU, on which processes without a share use `idle_bytes`."""
    idle = replace(gpu, borrowers=tuple(replace(borrower, used_bytes=0) for borrower in gpu.borrowers), overrun_bytes=0)
    return {borrower.runtime_id: _limit_bytes(idle, borrower, foreign_bytes=idle_bytes) for borrower in idle.borrowers}


def shortage_bytes(gpu: GpuState) -> int:
    """Returns how much the borrowers must return, so that the shares in use can allocate all their memory."""
    return max(min(_missing_bytes(gpu), gpu.borrowed_bytes - gpu.counted_twice_bytes), 0)


def can_allocate_shares(gpu: GpuState) -> bool:
    """Returns whether the GPU has enough free memory for the shares in use now, whatever holds the rest."""
    return _missing_bytes(gpu) + gpu.unattributed_bytes <= 0


def plan_stops(gpu: GpuState) -> list[Borrower]:
    """Returns the fewest borrowers whose exit ends the shortage. Only a measured usage above the share stops one.

    A stopped borrower restarts and needs its share again, so one whose loan alone suffices is preferred.
    """
    gpu = gpu.without({borrower.runtime_id for borrower in gpu.borrowers if borrower.used_bytes is None})
    stops: list[Borrower] = []
    while missing_bytes := shortage_bytes(gpu):
        above_share = (borrower for borrower in gpu.borrowers if borrower.borrowed_bytes > gpu.counted_twice_bytes)
        if not (smallest_first := sorted(above_share, key=lambda borrower: borrower.borrowed_bytes)):
            break
        sufficient = (borrower for borrower in smallest_first if borrower.borrowed_bytes >= missing_bytes)
        stops.append(next(sufficient, smallest_first[-1]))
        gpu = gpu.after_exit({stops[-1].runtime_id})
    return stops


def _missing_bytes(gpu: GpuState) -> int:
    """Returns what the shares in use may still allocate, minus the memory that no process has."""
    beyond_shares = gpu.borrowed_bytes + gpu.overrun_bytes + gpu.outside_bytes - gpu.counted_twice_bytes
    return gpu.reserved_bytes + beyond_shares - gpu.published_bytes - gpu.held_back_bytes


def _limit_bytes(gpu: GpuState, borrower: Borrower, *, foreign_bytes: int) -> int:
    intruding_bytes = max(foreign_bytes + CONTEXT_BYTES - gpu.held_back_bytes, 0)
    lendable_bytes = gpu.published_bytes - gpu.reserved_bytes - gpu.expected_bytes - gpu.overrun_bytes - intruding_bytes
    loan_bytes = max(lendable_bytes - (gpu.borrowed_bytes - borrower.borrowed_bytes), 0) // MIB * MIB
    return min(borrower.share_bytes + loan_bytes, borrower.max_bytes)
