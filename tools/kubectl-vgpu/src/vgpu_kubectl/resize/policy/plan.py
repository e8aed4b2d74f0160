"""Turns a command into the extension to create and those to delete. Each function raises Rejected if that is impossible."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from vgpu_kubectl.errors import Rejected
from vgpu_kubectl.resize.policy import capacity
from vgpu_kubectl.resize.policy.capacity import Free
from vgpu_kubectl.resize.policy.size import MINIMUM, ZERO, Size
from vgpu_kubectl.resize.policy.steps import Step, plan_steps
from vgpu_kubectl.resize.policy.target import Extension, Phase, Share, Target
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
    """`keep` and `add` must be in force before `remove` is deleted, so that the limit never drops below the requested one."""

    changes: tuple[Change, ...]
    keep: tuple[Extension, ...] = ()
    add: Addition | None = None
    remove: tuple[Extension, ...] = ()


def plan_resize(
    target: Target, free: Free | None, *, gpu: int | None, memory_bytes: int | None, cores_percent: int | None
) -> Plan:
    """`free` is None if the user cannot see it. The amounts are totals; None leaves one unchanged."""
    _check_none_pending(target)
    share = _choose_share(target, gpu)
    _check_totals(share, Size(memory_bytes or share.limit.memory_bytes, cores_percent or share.limit.cores_percent))
    cores_percent = cores_percent if share.policy is ComputePolicy.FIXED else None
    steps = plan_steps(share, memory_bytes=memory_bytes, cores_percent=cores_percent)
    if not steps:
        raise Rejected(
            f"an extension adds at least {MINIMUM} to the pod's own claim; request exactly {share.own}, "
            f"or at least {share.limit_with([MINIMUM])}"
            + (", or specify only one of --memory and --cores" if memory_bytes and cores_percent else "")
        )
    room = (free or {}).get(share.gpu)
    step = next((one for one in steps if room is None or one.add.fits_in(room)), None)
    if step is None:
        raise Rejected(_no_room(target, share, steps[0], room))
    keep = tuple(one for one in share.extensions if one not in step.remove)
    change = Change(gpu=share.gpu, before=share.limit, after=_limit_after(share, step))
    if step.add == ZERO:
        return Plan(changes=(change,), keep=keep, remove=step.remove + _releasing(target, [share.gpu]))
    add = Addition(size=step.add, gpu=share.gpu, no_room=_no_room(target, share, step, None))
    return Plan(changes=(change,), keep=keep, add=add, remove=step.remove)


def plan_reset(target: Target, *, gpu: int | None) -> Plan:
    """Returns one GPU, or all GPUs of the pod's own claims, to their original size. Deletes pending and stale extensions."""
    chosen = target.shares if gpu is None else [_choose_share(target, gpu)]
    shares = [one for one in chosen if one.own != ZERO]
    pending = target.in_phase(Phase.PENDING)
    if chosen and not shares and not pending:
        raise Rejected(f"GPU {chosen[0].gpu} is attached, so it has no original size; use `kubectl vgpu detach`")
    allocated = [one for share in shares for one in share.extensions]
    return Plan(
        changes=tuple(Change(gpu=one.gpu, before=one.limit, after=one.own) for one in shares),
        remove=(*allocated, *_releasing(target, [one.gpu for one in shares]), *pending, *target.stale),
    )


def plan_attach(target: Target, free: Free | None, *, gpu: int | None, size: Size) -> Plan:
    if not target.allows_attach:
        raise Rejected(
            f"{target} has not opted in to attach; recreate the pod with a claim of DeviceClass {driver.HOTPLUG_CLASS}: "
            "docs/use/resize.md#attach-a-gpu"
        )
    _check_none_pending(target)
    held = {one.gpu for one in target.shares}
    if gpu in held:
        raise Rejected(f"{target} already has GPU {gpu}; use `kubectl vgpu resize`")
    if free:
        if gpu is not None and gpu not in free:
            raise Rejected(f"node {target.node} has no shares of GPU {gpu}; {_use_gpu(list(free))}")
        others = {number: room for number, room in free.items() if number not in held}
        if not any(size.fits_in(room) for number, room in others.items() if gpu in (None, number)):
            raise Rejected(capacity.no_room_to_attach(target.node, gpu, size, others))
    add = Addition(size=size, gpu=gpu, no_room=capacity.no_room_to_attach(target.node, gpu, size, None))
    return Plan(changes=(Change(gpu=gpu, before=ZERO, after=size),), add=add)


def plan_detach(target: Target, *, gpu: int | None) -> Plan:
    """Also resumes waiting for a GPU that is being detached."""
    own = {one.gpu for one in target.shares if one.own != ZERO}
    attached = sorted({one.gpu for one in target.extensions if one.gpu is not None} - own)
    if gpu in own:
        raise Rejected(f"GPU {gpu} belongs to the pod's own claim and cannot be detached; use `kubectl vgpu resize --reset`")
    if not attached:
        raise Rejected(f"{target} has no attached GPU")
    gpu = _choose_gpu(target, gpu, attached)
    remove = tuple(one for one in target.extensions if one.gpu == gpu)
    return Plan(changes=(Change(gpu=gpu, before=Share(gpu=gpu, extensions=remove).limit, after=ZERO),), remove=remove)


def _check_none_pending(target: Target) -> None:
    if pending := target.in_phase(Phase.PENDING):
        raise Rejected(f"another change of {target} is pending; wait, or delete its companion pod {pending[0].companions[0]}")


def _choose_share(target: Target, gpu: int | None) -> Share:
    if not target.shares:
        advice = (
            "use `kubectl vgpu attach`" if target.allows_attach else "recreate the pod with a claim of DeviceClass vgpu-manager"
        )
        raise Rejected(f"{target} has no GPU share; {advice}")
    shares = {one.gpu: one for one in target.shares}
    return shares[_choose_gpu(target, gpu, list(shares))]


def _choose_gpu(target: Target, gpu: int | None, numbers: Sequence[int]) -> int:
    if gpu is None and len(numbers) == 1:
        return numbers[0]
    if gpu is None or gpu not in numbers:
        raise Rejected(f"{target} has {'several GPUs' if gpu is None else f'no GPU {gpu}'}; {_use_gpu(numbers)}")
    return gpu


def _use_gpu(numbers: Sequence[int]) -> str:
    return f"use --gpu with one of: {', '.join(map(str, numbers))}"


def _check_totals(share: Share, totals: Size) -> None:
    floor = share.limit_with([])
    if not floor.fits_in(totals):
        raise Rejected(f"{totals} is below the pod's own claim of {floor}; to go lower, recreate the pod with a smaller claim")
    if share.policy is not ComputePolicy.FIXED and totals.cores_percent != floor.cores_percent:
        raise Rejected(f"cores cannot change under the compute policy {share.policy}; omit --cores")


def _no_room(target: Target, share: Share, step: Step, free: Size | None) -> str:
    parts, after = [capacity.no_room_to_resize(share, step.add, free)], _limit_after(share, step)
    parts += [
        f"extension {one.claim} still holds {one.size} until the container's usage fits"
        for one in _releasing(target, [share.gpu])
    ]
    growth_bytes = after.memory_bytes - share.limit.memory_bytes
    if step.remove and share.limit.fits_in(after) and not 0 < growth_bytes < MINIMUM.memory_bytes:
        flag = "--cores" if growth_bytes else "--memory"
        parts.append(f"keeping {flag} exactly means replacing an extension, so omit {flag}")
    return "; ".join(parts)


def _limit_after(share: Share, step: Step) -> Size:
    return share.limit_with([*(one.size for one in share.extensions if one not in step.remove), step.add])


def _releasing(target: Target, gpus: Sequence[int]) -> tuple[Extension, ...]:
    return tuple(one for one in target.in_phase(Phase.RELEASING) if one.gpu in gpus)
