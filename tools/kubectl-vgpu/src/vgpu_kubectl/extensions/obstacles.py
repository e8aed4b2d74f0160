"""What prevents a new extension, read from the rejections of the API server and the scheduler.

Those describe one claim. A user thinks in totals, so their advice is dropped here, and only the room is kept.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from vgpu_kube.pods.short_form import MEMORY
from vgpu_kube.requests.denials import Cause, LargerThanAnyGpu, OverBudget
from vgpu_kubectl.model.objects.denials import parse_figures
from vgpu_kubectl.model.sizes import MINIMUM, ZERO, Size
from vgpu_kubectl.transport.errors import Rejected

_ANY = 1 << 60
UNLIMITED = Size(_ANY, _ANY)

_LARGER_THAN_ANY_GPU = re.compile(r"of one GPU, but the largest has|and the maximum is \d")
# Source: kubernetes, staging/src/k8s.io/apiserver/pkg/admission/plugin/resourcequota/controller.go
_QUOTA = re.compile(r"exceeded quota: (?P<name>\S+), requested: \S+, used: (?P<used>\S+), limited: (?P<most>\S+)")
# Source: kubernetes, plugin/pkg/admission/limitranger/admission.go
_LIMIT_RANGE = re.compile(r"(usage|ratio) per (Container|Pod) is")


class ExtensionRejected(Rejected):
    """Raised if admission or the scheduler has rejected an extension, and nothing has changed."""

    def __init__(self, message: str, *, causes: Sequence[Cause] = (), is_gpu_full: bool = False) -> None:
        super().__init__(message)
        self.causes = causes
        self.is_gpu_full = is_gpu_full


@dataclass(frozen=True, slots=True, kw_only=True)
class Obstacle:
    """Something that prevents an extension. `cause` is the message.

    It rules out additions of at least `rejected`, or if that is None, those that exceed `room`. If it `is_gpu_full`, a rejection
    has shown that, and the free capacity is unknown.
    """

    cause: str
    rejected: Size | None = None
    room: Size = UNLIMITED
    is_gpu_full: bool = False

    def excludes(self, addition: Size) -> bool:
        return not addition.fits_in(self.room) if self.rejected is None else self.rejected.fits_in(addition)


def read_obstacle(rejection: ExtensionRejected, addition: Size, *, no_room: str) -> Obstacle:
    """Converts a rejection into an obstacle. `no_room` is the message for a full GPU."""
    message = str(rejection)
    causes = rejection.causes or _causes_in(message)
    if budgets := [cause for cause in causes if isinstance(cause, OverBudget)]:
        return _budget_obstacle(budgets, addition)
    if rejection.is_gpu_full or LargerThanAnyGpu() in causes:
        return Obstacle(cause=no_room, rejected=addition, is_gpu_full=True)
    if quota := _QUOTA.search(message):
        return _quota_obstacle(quota)
    if _LIMIT_RANGE.search(message):
        message += "; these are the companion pod's resources, not the GPU's, so ask an administrator to change the LimitRange"
    return unavoidable(message)


def unavoidable(cause: str) -> Obstacle:
    """Returns an obstacle to any extension."""
    return Obstacle(cause=cause, rejected=ZERO)


def least(sizes: Iterable[Size]) -> Size:
    """Returns the largest size that fits in each of the sizes."""
    bounds = [UNLIMITED, *sizes]
    return Size(min(size.memory_bytes for size in bounds), min(size.cores_percent for size in bounds))


def _causes_in(message: str) -> list[Cause]:
    """Parses the causes from the text of a denial, as the scheduler quotes it."""
    causes: list[Cause] = [LargerThanAnyGpu()] if _LARGER_THAN_ANY_GPU.search(message) else []
    for figures in parse_figures(message):
        capacity = "memory" if figures.resource == MEMORY else "cores"
        unused = figures.limit - figures.used if figures.claims else -_ANY
        left = figures.free or unused  # The webhook names it only if the smallest share fits.
        causes.append(OverBudget(capacity=capacity, left=left, facts=figures.facts))
    return causes


def _budget_obstacle(causes: list[OverBudget], addition: Size) -> Obstacle:
    left = {cause.capacity: cause.left for cause in causes}
    if left.get("memory", 0) >= MINIMUM.memory_bytes:
        left["memory"] -= left["memory"] % MINIMUM.memory_bytes
    facts = "; ".join(cause.facts for cause in causes)
    return Obstacle(
        cause=f"{facts}; delete a claim, or ask an administrator to raise the budget",
        rejected=Size(addition.memory_bytes if "memory" in left else 0, addition.cores_percent if "cores" in left else 0),
        room=Size(left.get("memory", _ANY), left.get("cores", _ANY)),
    )


def _quota_obstacle(match: re.Match[str]) -> Obstacle:
    return Obstacle(
        cause=(
            f"ResourceQuota {match['name']} has no room for another claim and its companion pod, whatever their GPU share "
            f"(used: {match['used']}, limited: {match['most']}); delete a pod, or ask an administrator to raise the quota"
        ),
        rejected=ZERO,
    )
