"""Turns a command into the extension to create and those to delete. Each function raises Rejected if that is impossible."""

from collections.abc import Iterator, Sequence
from dataclasses import astuple, dataclass, replace

from vgpu_kube.pods.short_form import CORES, written_limits
from vgpu_kubectl.extensions import capacity
from vgpu_kubectl.extensions.capacity import FreeCapacity
from vgpu_kubectl.extensions.choice import MAX_EXTENSIONS, StepChooser, format_flags, format_with_details
from vgpu_kubectl.extensions.obstacles import Obstacle, least
from vgpu_kubectl.extensions.steps import ResizeStep
from vgpu_kubectl.extensions.target import Extension, Phase, Share, Target
from vgpu_kubectl.extensions.usage import explain_excess, explain_peak
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.sizes import MINIMUM, ZERO, RequestedTotals, Size
from vgpu_kubectl.transport.errors import Rejected
from vgpu_state import driver
from vgpu_state.claims import ComputePolicy


@dataclass(frozen=True, slots=True, kw_only=True)
class Addition:
    """A new extension. With `gpu` None the scheduler chooses. `no_room` is the message if it cannot allocate the claim."""

    size: Size
    gpu: int | None
    no_room: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """The container's limit on one GPU. Zero means that it lacks the GPU."""

    gpu: int | None
    before: Size
    after: Size


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The steps of one change.

    `keep` and `add` must be in force before `remove` is deleted, so that the limit never drops below the requested one.
    """

    changes: tuple[Change, ...]
    keep: tuple[Extension, ...] = ()
    add: Addition | None = None
    remove: tuple[Extension, ...] = ()


class NoRoom(Rejected):
    """Raised if obstacles rule out every extension. `advised` is the one behind the message's advice, for admission to check."""

    def __init__(self, message: str, advised: Addition | None) -> None:
        super().__init__(message)
        self.advised = advised


class NeedsNewPod(Rejected):
    """Raised if only a change of the pod's manifest gives the container the `wanted` size."""

    def __init__(self, message: str, wanted: RequestedTotals) -> None:
        super().__init__(message)
        self.wanted = wanted


def plan_reset(target: Target, *, gpu: int | None) -> Plan:
    """Plans to reset one GPU, or all GPUs of the pod's own claims. The plan also deletes pending and stale extensions."""
    chosen = target.shares if gpu is None else [choose_share(target, gpu)]
    shares = [share for share in chosen if share.own != ZERO]
    pending = target.in_phase(Phase.PENDING)
    if chosen and not shares and not pending:
        raise Rejected(markup(t"GPU {chosen[0].gpu} is attached, so it has no original size; use `kubectl vgpu detach`"))
    allocated = [extension for share in shares for extension in share.extensions]
    return Plan(
        changes=tuple(Change(gpu=share.gpu, before=share.limit, after=share.own) for share in shares),
        remove=(*allocated, *_releasing(target, [share.gpu for share in shares]), *pending, *target.stale),
    )


def plan_detach(target: Target, *, gpu: int | None) -> Plan:
    """Plans to detach a GPU. For a GPU that is already being detached, the plan resumes the wait."""
    own = {share.gpu for share in target.shares if share.own != ZERO}
    attached = sorted({extension.gpu for extension in target.extensions if extension.gpu is not None} - own)
    if gpu in own:
        raise Rejected(
            markup(t"GPU {gpu} belongs to the pod's own claim and cannot be detached; use `kubectl vgpu resize POD --reset`")
        )
    if not attached:
        raise Rejected(f"{target} has no attached GPU")
    gpu = _choose_gpu(target, gpu, attached)
    remove = tuple(extension for extension in target.extensions if extension.gpu == gpu)
    return Plan(changes=(Change(gpu=gpu, before=Share(gpu=gpu, extensions=remove).limit, after=ZERO),), remove=remove)


def plan_choice(target: Target, free: FreeCapacity | None, choice: StepChooser) -> Plan:
    """Plans the next attempt at a resize. The obstacles of `choice` are those that earlier attempts have met."""
    _check_none_pending(target)
    _check_totals(target, choice)
    share, room = choice.share, (free or {}).get(choice.share.gpu)
    if room is not None:
        choice = replace(choice, obstacles=(capacity.as_obstacle(share, room), *choice.obstacles))
    if (step := choice.next_step()) is None:
        raise _impossible(target, choice, is_free_known=room is not None)
    keep = tuple(extension for extension in share.extensions if extension not in step.remove)
    change = Change(gpu=share.gpu, before=share.limit, after=choice.limit_after(step))
    if step.add == ZERO:
        return Plan(changes=(change,), keep=keep, remove=step.remove + _releasing(target, [share.gpu]))
    add = Addition(size=step.add, gpu=share.gpu, no_room=_full_gpu(share))
    return Plan(changes=(change,), keep=keep, add=add, remove=step.remove)


def plan_attach(target: Target, free: FreeCapacity | None, obstacles: Sequence[Obstacle], *, gpu: int | None, size: Size) -> Plan:
    """Plans to attach a GPU. `obstacles` are those that earlier attempts have met."""
    if not target.allows_attach:
        raise Rejected(
            markup(
                t"{target} has not opted in to attach; recreate the pod with a claim of DeviceClass {driver.HOTPLUG_CLASS}: "
                t"docs/use/claim-options.md#attach-a-gpu"
            )
        )
    _check_none_pending(target)
    held = {share.gpu for share in target.shares}
    if gpu in held:
        raise Rejected(markup(t"{target} already has GPU {gpu}; use `kubectl vgpu resize`"))
    if free and gpu is not None and gpu not in free:
        raise Rejected(f"node {target.node} has no shares of GPU {gpu}; {_use_gpu(list(free))}")
    add = Addition(size=size, gpu=gpu, no_room=capacity.no_room_to_attach(target.node, gpu, size, None))
    others = {number: room for number, room in (free or {}).items() if number not in held}
    is_full = bool(free) and not any(size.fits_in(room) for number, room in others.items() if gpu in (None, number))
    if is_full or obstacles:
        raise _no_room_to_attach(target, add, others if is_full else None, obstacles, is_free_known=bool(free))
    return Plan(changes=(Change(gpu=gpu, before=ZERO, after=size),), add=add)


def _check_none_pending(target: Target) -> None:
    if pending := target.in_phase(Phase.PENDING):
        raise Rejected(f"another change of {target} is pending; wait, or delete its companion pod {pending[0].companions[0]}")


def choose_share(target: Target, gpu: int | None) -> Share:
    if not target.shares:
        advice = (
            markup("use `kubectl vgpu attach`")
            if target.allows_attach
            else "recreate the pod with a claim of DeviceClass vgpu-manager"
        )
        raise Rejected(markup(t"{target} has no GPU share; {advice}"))
    shares = {share.gpu: share for share in target.shares}
    return shares[_choose_gpu(target, gpu, list(shares))]


def _choose_gpu(target: Target, gpu: int | None, numbers: Sequence[int]) -> int:
    if gpu is None and len(numbers) == 1:
        return numbers[0]
    if gpu is None or gpu not in numbers:
        raise Rejected(f"{target} has {'several GPUs' if gpu is None else f'no GPU {gpu}'}; {_use_gpu(numbers)}")
    return gpu


def _use_gpu(numbers: Sequence[int]) -> str:
    return f"use --gpu with one of: {', '.join(map(str, numbers))}"


def _check_totals(target: Target, choice: StepChooser) -> None:
    share, wanted = choice.share, choice.wanted
    floor, totals = share.limit_with([]), wanted.applied_to(share.limit)
    if share.policy is not ComputePolicy.FIXED and totals.cores_percent != floor.cores_percent:
        raise _cores_cannot_change(target, share, wanted)
    if not floor.fits_in(totals):
        details = [*explain_peak(target, choice.use, totals), *choice.explain_smaller_sizes(totals)]
        headline = f"{totals} is below the pod's own claim of {floor}; to go lower, recreate the pod with a smaller claim"
        cores_percent = None if wanted.cores_percent == floor.cores_percent else wanted.cores_percent
        raise NeedsNewPod(format_with_details(headline, details), replace(wanted, cores_percent=cores_percent))


def _cores_cannot_change(target: Target, share: Share, wanted: RequestedTotals) -> Rejected:
    if share.policy is ComputePolicy.NONE:
        return Rejected("cores cannot change under the compute policy none; omit --cores: the container has no compute limit")
    limits = written_limits(target.pod).get(target.container)
    reason = f"while container {target.container} sets no {CORES}" if limits and CORES not in limits else ""
    return NeedsNewPod(
        f"cores cannot change {reason or 'under the compute policy balance'}; omit --cores: the container can already use all "
        "idle compute",
        wanted,
    )


def _impossible(target: Target, choice: StepChooser, *, is_free_known: bool) -> Rejected:
    share = choice.share
    if steps := choice.safe_steps():
        return _no_room_to_resize(target, choice, steps[0], is_free_known=is_free_known)
    if steps := choice.steps():
        after = choice.limit_after(steps[0])
        return Rejected(
            format_with_details(explain_excess(target, share, choice.use, after), list(choice.explain_smaller_sizes(after)))
        )
    nearest = choice.rounded_up()
    details = (
        [markup(t"the closest size with an extension is {format_flags(nearest[0], choice.command)}")]
        if nearest
        else [obstacle.cause for obstacle in choice.obstacles]
    )
    details += [] if choice.is_growth else choice.explain_smaller_sizes(choice.wanted.applied_to(share.limit), choice.command)
    return NoRoom(
        format_with_details(f"an extension adds at least {MINIMUM} to the pod's own claim", details), _advised(share, nearest)
    )


def _no_room_to_resize(target: Target, choice: StepChooser, step: ResizeStep, *, is_free_known: bool) -> NoRoom:
    """Returns the error for a resize without room. `step` is the one that needs the least room."""
    share, after, closest = choice.share, choice.limit_after(step), choice.closest()
    obstacles = [obstacle for obstacle in choice.obstacles if obstacle.excludes(step.add)] or [choice.obstacles[-1]]
    details = [*(obstacle.cause for obstacle in obstacles), *_explain_need(target, share, step)]
    if closest:
        condition = "" if is_free_known else ", if the GPU has room"
        details.append(markup(t"the closest size that fits is {format_flags(closest[0], choice.command)}{condition}"))
    elif choice.is_growth and any(obstacle.is_gpu_full for obstacle in obstacles) and share.own.cores_percent < WHOLE_PERCENT:
        details += [
            markup(t"if the GPU has allocatable memory but no compute left, {capacity.RATIO_ADVICE}"),
            capacity.DRY_RUN_ADVICE,
        ]
    if not choice.is_growth or (len(share.extensions) >= MAX_EXTENSIONS and not closest):
        details += choice.explain_smaller_sizes(after, choice.command)
    return NoRoom(format_with_details(f"cannot resize {target} from {share.limit} to {after}", details), _advised(share, closest))


def _advised(share: Share, advice: tuple[RequestedTotals, ResizeStep] | None) -> Addition | None:
    size = advice[1].add if advice else ZERO
    return None if size == ZERO else Addition(size=size, gpu=share.gpu, no_room=_full_gpu(share))


def _explain_need(target: Target, share: Share, step: ResizeStep) -> Iterator[str]:
    if step.remove:
        is_at_most = len(share.extensions) >= MAX_EXTENSIONS
        reason = f"a share has at most {MAX_EXTENSIONS} extensions" if is_at_most else "a claim cannot be modified"
        yield markup(t"{reason}, so the change replaces an extension, and briefly needs room for the new one too")
    for extension in _releasing(target, [share.gpu]):
        yield f"extension {extension.claim} still holds {extension.size} until the container's usage fits"


def _no_room_to_attach(
    target: Target, add: Addition, full: FreeCapacity | None, obstacles: Sequence[Obstacle], *, is_free_known: bool
) -> NoRoom:
    """Returns the error for an attach without room. `full` has the free capacity of the other GPUs, if that is too little."""
    most = least([add.size, *(obstacle.room for obstacle in obstacles)])
    details = [obstacle.cause for obstacle in obstacles]
    if full is None:
        sizes = [most] if _admits(obstacles, most) else []
        condition = "" if is_free_known else ", if a GPU has room"
        details += [markup(t"the closest size that fits is `{RequestedTotals(*astuple(size))}`{condition}") for size in sizes]
    else:
        closest = {number: least([most, room]) for number, room in full.items() if MINIMUM.fits_in(room)}
        offered = {number: size if _admits(obstacles, size) else ZERO for number, size in closest.items()}
        details.append(capacity.no_room_to_attach(target.node, add.gpu, add.size, {**full, **offered}))
        sizes = [size for size in offered.values() if size != ZERO]
    largest = Size(max((size.memory_bytes for size in sizes), default=0), max((size.cores_percent for size in sizes), default=0))
    return NoRoom(
        format_with_details(f"cannot attach {add.size} to {target}", details), replace(add, size=largest) if sizes else None
    )


def _admits(obstacles: Sequence[Obstacle], size: Size) -> bool:
    return MINIMUM.fits_in(size) and not any(obstacle.excludes(size) for obstacle in obstacles)


def _full_gpu(share: Share) -> str:
    return capacity.no_room_to_resize(share, None)


def _releasing(target: Target, gpus: Sequence[int]) -> tuple[Extension, ...]:
    return tuple(extension for extension in target.in_phase(Phase.RELEASING) if extension.gpu in gpus)
