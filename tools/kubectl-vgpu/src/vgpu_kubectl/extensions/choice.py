"""Chooses the step of a resize that keeps the extensions few, or else names the totals that are possible.

A size in a message is always written as the flags that reach it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from vgpu_kubectl.extensions.obstacles import Obstacle, least
from vgpu_kubectl.extensions.steps import ResizeStep, plan_steps, smaller_sizes
from vgpu_kubectl.extensions.target import Share
from vgpu_kubectl.extensions.usage import UNKNOWN, MemoryUse
from vgpu_kubectl.markup import Command, Markup, join, markup
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.sizes import MINIMUM, UNCHANGED, ZERO, RequestedTotals, Size, shrunk_memory_bytes
from vgpu_state.claims import ComputePolicy

USUAL_EXTENSIONS = 3  # fewer would leave a share hardly any size to which it can shrink on a full GPU
MAX_EXTENSIONS = 8
_MAX_ATTEMPTS = 4  # the scheduler takes seconds to reject each
_MAX_SIZES = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class StepChooser:
    """The input of one resize, with the obstacles met so far. With `merges`, it uses free room to have fewer extensions.

    For one pod of a workload, `command` resizes that pod alone. A size that is advised for lack of room follows it.
    """

    share: Share
    wanted: RequestedTotals
    obstacles: tuple[Obstacle, ...] = ()
    use: MemoryUse = UNKNOWN
    is_forced: bool = False
    merges: bool = True
    command: str = ""

    def steps(self) -> list[ResizeStep]:
        """Returns the steps to the wanted totals, the smallest addition first, regardless of usage and room."""
        cores_percent = self.wanted.cores_percent if self.share.policy is ComputePolicy.FIXED else None
        steps = plan_steps(self.share, memory_bytes=self.wanted.memory_bytes, cores_percent=cores_percent)
        return [step for step in steps if self._count_after(step) <= self._most_extensions]

    def safe_steps(self) -> list[ResizeStep]:
        """Returns the steps that the current usage permits."""
        return [step for step in self.steps() if self.is_forced or not self.use.forbids(self.share, self.limit_after(step))]

    def next_step(self) -> ResizeStep | None:
        """Returns the step to attempt. After a rejection it accepts as many extensions as now, and after another any number."""
        rejections = sum(obstacle.rejected is not None for obstacle in self.obstacles)
        if rejections >= _MAX_ATTEMPTS:
            return None
        counts = (USUAL_EXTENSIONS, max(USUAL_EXTENSIONS, len(self.share.extensions)), self._most_extensions)
        enough = counts[min(rejections, len(counts) - 1)] if self.merges else self._most_extensions
        return min(self._possible(), key=lambda step: (step.add != ZERO, max(self._count_after(step), enough)), default=None)

    def limit_after(self, step: ResizeStep) -> Size:
        kept = set(self.share.extensions).difference(step.remove)
        return self.share.limit_with([*(extension.size for extension in kept), step.add])

    def closest(self) -> tuple[RequestedTotals, ResizeStep] | None:
        """Returns the largest growth towards the wanted totals that the known room allows."""
        limit, room = self.share.limit, least(obstacle.room for obstacle in self.obstacles)
        most = self.share.limit_with([*(extension.size for extension in self.share.extensions), room])
        memory = self.wanted.memory_bytes and min(self.wanted.memory_bytes, most.memory_bytes)
        cores = self.wanted.cores_percent and min(self.wanted.cores_percent, most.cores_percent)
        # Keeping an amount exactly means replacing an extension, which needs more room.
        growing = RequestedTotals(_above(memory, limit.memory_bytes), _above(cores, limit.cores_percent))
        if growing == UNCHANGED or not MINIMUM.fits_in(room):
            return None
        options = (
            (wanted, step)
            for wanted in (RequestedTotals(memory, cores), growing)
            for step in replace(self, wanted=wanted)._possible()  # noqa: SLF001
        )
        return next(((wanted, step) for wanted, step in options if step.add.fits_in(room)), None)

    def explain_smaller_sizes(self, goal: Size, command: str = "") -> Iterator[str]:
        """Names the sizes nearest to `goal` that only delete extensions.

        None is below the peak with its margin. If the usage is unknown, none is below `goal`, which the user has chosen.
        """
        seen_bytes = max(self.use.peak_bytes or 0, self.use.used_bytes or 0)
        least_bytes = shrunk_memory_bytes(seen_bytes) if seen_bytes else goal.memory_bytes
        fitting = [size for size in smaller_sizes(self.share) if size.memory_bytes >= least_bytes]
        if nearest := sorted(sorted(fitting, key=lambda size: abs(size.memory_bytes - goal.memory_bytes))[:_MAX_SIZES]):
            options = join(
                " or ", [format_flags(RequestedTotals(size.memory_bytes, size.cores_percent), command) for size in nearest]
            )
            yield markup(t"these sizes only delete extensions, so they need no room: {options}")
        elif smaller_sizes(self.share):
            yield "no size that only deletes extensions is known to be enough for the container's peak usage"

    def rounded_up(self) -> tuple[RequestedTotals, ResizeStep] | None:
        """Returns the next larger totals, if the wanted ones leave less than the minimum for an extension."""
        own, smallest = self.share.limit_with([]), self.share.limit_with([MINIMUM])
        memory = self.wanted.memory_bytes and max(self.wanted.memory_bytes, smallest.memory_bytes)
        cores = self.wanted.cores_percent and max(self.wanted.cores_percent, smallest.cores_percent)
        wanted = RequestedTotals(memory, None if own.cores_percent >= WHOLE_PERCENT else cores)
        return next(((wanted, step) for step in replace(self, wanted=wanted)._possible()), None)  # noqa: SLF001

    @property
    def is_growth(self) -> bool:
        return self.share.limit.fits_in(self.wanted.applied_to(self.share.limit))

    @property
    def _most_extensions(self) -> int:
        """The limit on extensions. A share that already has more, such as from applied manifests, may keep that number."""
        return max(MAX_EXTENSIONS, len(self.share.extensions))

    def _possible(self) -> list[ResizeStep]:
        return [
            step
            for step in self.safe_steps()
            if step.add == ZERO or not any(obstacle.excludes(step.add) for obstacle in self.obstacles)
        ]

    def _count_after(self, step: ResizeStep) -> int:
        return len(self.share.extensions) - len(step.remove) + (step.add != ZERO)


def format_flags(totals: RequestedTotals, command: str) -> str:
    """Formats the flags that reach these totals, after the command, if any."""
    return Markup(Command(f"{command} {totals}")) if command else markup(t"`{totals}`")


def format_with_details(headline: str, details: Sequence[str]) -> str:
    return join("\n- ", dict.fromkeys([headline, *details]))


def _above(amount: int | None, current: int) -> int | None:
    return amount if amount and amount > current else None
