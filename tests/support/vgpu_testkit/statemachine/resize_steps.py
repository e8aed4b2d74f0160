"""The steps of the state machine that resize a container, attach a GPU to it, and undo both."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from vgpu_state.objects.extensions import ExtensionState
from vgpu_testkit.dra.calls import ConnectionBroke
from vgpu_testkit.dra.extensions import HOTPLUG, extension
from vgpu_testkit.statemachine.eager_steps import EagerSteps
from vgpu_testkit.statemachine.light_node import KubeletWasRefused
from vgpu_testkit.statemachine.model import Place, Status, Tracked
from vgpu_testkit.statemachine.sizes import Extension

ATTACHED_GPUS = (2, 7)  # no claim has these, so an attach never takes the room of a claim that is prepared later
SMALL, LARGE = (6, 7), (45, 12)  # GiB and cores; two large ones fit no GPU


class ResizeSteps(EagerSteps):
    """All steps. Those of extensions need a dra-plugin that runs when they begin."""

    async def create(self, place: Place) -> Tracked | None:
        one = await super().create(place)
        if one is not None and one.is_adjusted:
            self._tally.update(f"{_verb(added)} inherited" for added in self._stage.sizes.active(place))
        return one

    def allocate(self, target: Place, gpu: int, size: tuple[int, int]) -> Extension:
        """A new extension. The scheduler does not check for room, as after a forced deletion."""
        (gib, cores), pod, known = size, target.pod.spec, self._stage.sizes.extensions
        where = {"pod": pod.name, "pod_uid": pod.uid, "container": target.name}
        claim = extension(f"more-{len(known)}", device=f"vgpu-{gpu}", memory=f"{gib}Gi", cores=str(cores), **where)
        claim.write(self._node.claims)
        known.append(Extension(claim=claim, target=target, gpu=gpu, gib=gib, cores=cores))
        return known[-1]

    async def extend(self, one: Extension) -> None:
        """Prepares an extension, for the first time or again."""
        expected = None if one.state is not None else self._rejection(one)
        after = None if expected else one.state if one.state is ExtensionState.ORPHANED else ExtensionState.ACTIVE
        outcome = f"rejected, {expected}" if expected else "done" if one.state is None else f"repeated, {one.state.name.lower()}"
        before, one.may = self._stage.stamps(), (after,)
        if await self._is_answered(self._node.prepare(one.claim), expected):
            one.state, one.may = after, ()
            self._tally[f"{_verb(one)} {outcome}"] += 1
            if expected:
                self._stage.check_unchanged(before)

    async def release(self, one: Extension, *, excess_mib: int = 0) -> None:
        """Unprepares an extension while its target uses all of its lowered limit, and `excess_mib` more."""
        gib, _ = self._stage.sizes.limits_of(one.target, without=one).get(one.gpu, (0, 0))
        used_mib = int(gib * 1024) + excess_mib
        processes = [{"pid": pid, "used_mib": used_mib, "sm_percent": 0} for pid in self.users_of(one) if used_mib]
        self._node.node.update_nvml(lambda state: state["gpus"][one.gpu].update(processes=processes))
        is_pending = bool(processes and excess_mib)
        after = ExtensionState.RELEASING if is_pending else None
        one.may = (ExtensionState.RELEASING, after)
        if await self._is_answered(self._node.unprepare(one.claim), "stays allocated" if is_pending else None):
            one.state, one.may = after, ()
            self._tally[f"{'detach' if one.is_attach else 'shrink'} {'pending' if is_pending else 'done'}"] += 1

    def users_of(self, one: Extension) -> list[int]:
        """The first process of the target, if it runs and can open the GPU."""
        can_open = one.state is ExtensionState.ACTIVE or (one.state is ExtensionState.RELEASING and not one.is_attach)
        started = [t for t in self._model.predecessors(one.target) if can_open and t.status is Status.STARTED]
        return [pid for target in started for pid in target.container.pids[:1]]

    def _rejection(self, one: Extension) -> str | None:
        """A phrase of the error that the first Prepare must return."""
        if self._model.is_made_for(one.target):
            return "eager"
        if one.is_attach and self._stage.is_without_nri:
            return "hotplug is disabled"
        if one.is_attach and HOTPLUG not in one.target.claim.shares:
            return "not opted in"
        return None if self._stage.sizes.has_room_for(one) else "capacity"

    async def _is_answered(self, call: Coroutine[Any, Any, object], expected: str | None) -> bool:
        """Whether dra-plugin responded: with an error that has the `expected` phrase, or without one for None."""
        error = ""
        try:
            await call
        except ConnectionBroke:
            assert self._stage.victim is self._node.dra
            self._tally["extension call interrupted"] += 1
            return False
        except KubeletWasRefused as exc:
            error = str(exc)
        assert expected in error if expected else not error, f"expected {expected or 'success'}, got {error or 'success'}"
        return True


def _verb(one: Extension) -> str:
    return "attach" if one.is_attach else "resize"
