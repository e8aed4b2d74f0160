"""Chooses the step of a resize that keeps the extensions few, or else names the totals that are possible.

A size in a message is always written as the flags that reach it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from vgpu_kubectl.features.resize.policy.obstacles import Obstacle, least
from vgpu_kubectl.features.resize.policy.size import MINIMUM, ZERO, Size, memory_quantity
from vgpu_kubectl.features.resize.policy.steps import Step, plan_steps, smaller_sizes
from vgpu_kubectl.features.resize.policy.target import Share
from vgpu_kubectl.features.resize.policy.usage import UNKNOWN, MemoryUse
from vgpu_kubectl.features.resize.policy.wanted import Wanted
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_state.claims import ComputePolicy

USUAL_EXTENSIONS = 3  # fewer would leave a share hardly any size to which it can shrink on a full GPU
MAX_EXTENSIONS = 8
_MAX_ATTEMPTS = 4  # the scheduler takes seconds to reject each
_MAX_SIZES = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    """One resize, with all that is known so far. `merges`: whether to spend free room on having fewer extensions."""

    share: Share
    wanted: Wanted
    obstacles: tuple[Obstacle, ...] = ()
    use: MemoryUse = UNKNOWN
    is_forced: bool = False
    merges: bool = True

    def steps(self) -> list[Step]:
        """The steps to the wanted totals, the smallest addition first, regardless of usage and room."""
        cores_percent = self.wanted.cores_percent if self.share.policy is ComputePolicy.FIXED else None
        steps = plan_steps(self.share, memory_bytes=self.wanted.memory_bytes, cores_percent=cores_percent)
        return [one for one in steps if self._count_after(one) <= self._most_extensions]

    def safe_steps(self) -> list[Step]:
        """Those that the usage permits."""
        return [one for one in self.steps() if self.is_forced or not self.use.forbids(self.share, self.limit_after(one))]

    def next_step(self) -> Step | None:
        """The step to attempt. After each rejection it settles for less: no more extensions than now, then any number."""
        rejections = sum(one.rejected is not None for one in self.obstacles)
        if rejections >= _MAX_ATTEMPTS:
            return None
        counts = (USUAL_EXTENSIONS, max(USUAL_EXTENSIONS, len(self.share.extensions)), self._most_extensions)
        enough = counts[min(rejections, len(counts) - 1)] if self.merges else self._most_extensions
        return min(self._possible(), key=lambda one: (one.add != ZERO, max(self._count_after(one), enough)), default=None)

    def limit_after(self, step: Step) -> Size:
        return self.share.limit_with([*(one.size for one in self.share.extensions if one not in step.remove), step.add])

    def closest(self) -> tuple[Wanted, Step] | None:
        """As much of a growth as the known room allows."""
        limit, room = self.share.limit, least(one.room for one in self.obstacles)
        most = self.share.limit_with([*(one.size for one in self.share.extensions), room])
        memory = self.wanted.memory_bytes and min(self.wanted.memory_bytes, most.memory_bytes)
        cores = self.wanted.cores_percent and min(self.wanted.cores_percent, most.cores_percent)
        # Keeping an amount exactly means replacing an extension, which needs more room.
        growing = Wanted(_above(memory, limit.memory_bytes), _above(cores, limit.cores_percent))
        if growing == Wanted(None, None) or not MINIMUM.fits_in(room):
            return None
        options = ((one, step) for one in (Wanted(memory, cores), growing) for step in replace(self, wanted=one)._possible())  # noqa: SLF001
        return next(((one, step) for one, step in options if step.add.fits_in(room)), None)

    def detour(self, goal: Size) -> Size | None:
        """A smaller size that fits the usage and releases the room for a second resize to `goal`, if possible above `goal`."""
        sizes = self._sizes_that_fit_usage()
        above, below = [one for one in sizes if goal.fits_in(one)], [one for one in reversed(sizes) if not goal.fits_in(one)]
        return next((one for one in (*above[:_MAX_SIZES], *below[:_MAX_SIZES]) if self._leads_to(one, goal)), None)

    def explain_detour(self, goal: Size) -> Iterator[str]:
        if (first := self.detour(goal)) is not None:
            is_blind = self.use.used_bytes is None and first.memory_bytes < goal.memory_bytes
            condition = f"if the container uses at most {memory_quantity(first.memory_bytes)}, " if is_blind else ""
            yield (
                f"{condition}resize twice: first `{_flags(first)}`, then `{_flags(goal)}`; "
                "the second fails if another pod takes the released capacity"
            )

    def explain_smaller_sizes(self, goal: Size) -> Iterator[str]:
        """The sizes nearest to `goal` that only delete extensions."""
        fitting = self._sizes_that_fit_usage()
        if nearest := sorted(sorted(fitting, key=lambda one: abs(one.memory_bytes - goal.memory_bytes))[:_MAX_SIZES]):
            yield f"these sizes only delete extensions, so they need no room: {_either(map(_flags, nearest))}"
        elif smaller_sizes(self.share):
            yield "every size that only deletes extensions is below the container's usage"

    def rounded_up(self) -> tuple[Wanted, Step] | None:
        """The next larger totals, if the wanted ones leave less than the minimum for an extension."""
        own, smallest = self.share.limit_with([]), self.share.limit_with([MINIMUM])
        memory = self.wanted.memory_bytes and max(self.wanted.memory_bytes, smallest.memory_bytes)
        cores = self.wanted.cores_percent and max(self.wanted.cores_percent, smallest.cores_percent)
        wanted = Wanted(memory, None if own.cores_percent >= WHOLE_PERCENT else cores)
        return next(((wanted, step) for step in replace(self, wanted=wanted)._possible()), None)  # noqa: SLF001

    @property
    def is_growth(self) -> bool:
        return self.share.limit.fits_in(self.wanted.applied_to(self.share.limit))

    @property
    def _most_extensions(self) -> int:
        """An earlier version can have created more."""
        return max(MAX_EXTENSIONS, len(self.share.extensions))

    def _possible(self) -> list[Step]:
        return [one for one in self.safe_steps() if one.add == ZERO or not any(it.excludes(one.add) for it in self.obstacles)]

    def _count_after(self, step: Step) -> int:
        return len(self.share.extensions) - len(step.remove) + (step.add != ZERO)

    def _sizes_that_fit_usage(self) -> list[Size]:
        return [one for one in smaller_sizes(self.share) if not self.use.forbids(self.share, one)]

    def _leads_to(self, first: Size, goal: Size) -> bool:
        removed = replace(self, wanted=_flags(first)).steps()[0].remove
        room = sum((one.size for one in removed), least(one.spare for one in self.obstacles))
        share = replace(self.share, extensions=tuple(one for one in self.share.extensions if one not in removed))
        return any(one.add.fits_in(room) for one in Choice(share=share, wanted=_flags(goal)).steps())


def listed(headline: str, details: Sequence[str]) -> str:
    return "\n- ".join(dict.fromkeys([headline, *details]))


def _flags(size: Size) -> Wanted:
    return Wanted(size.memory_bytes, size.cores_percent)


def _above(amount: int | None, current: int) -> int | None:
    return amount if amount and amount > current else None


def _either(options: Iterable[Wanted]) -> str:
    return " or ".join(f"`{one}`" for one in options)
