"""The steps of the state machine that resize a container, attach a GPU to it, and undo both."""

from collections.abc import Coroutine
from typing import Any

from vgpu_state.objects.extensions import ExtensionState
from vgpu_testkit.dra.calls import ConnectionBroke
from vgpu_testkit.dra.extensions import HOTPLUG, extension
from vgpu_testkit.statemachine.eager_steps import EagerSteps
from vgpu_testkit.statemachine.light_node import KubeletCallFailed
from vgpu_testkit.statemachine.model import Place, Status, Tracked
from vgpu_testkit.statemachine.sizes import Extension

ATTACHED_GPUS = (2, 7)  # no claim has these, so an attach never takes the room of a claim that is prepared later
SMALL, LARGE = (6, 7), (45, 12)  # GiB and cores; two large ones fit no GPU


class ResizeSteps(EagerSteps):
    """All steps. Those of extensions need a dra-plugin that runs when they begin."""

    async def create(self, place: Place) -> Tracked | None:
        tracked = await super().create(place)
        if tracked is not None and tracked.is_adjusted:
            self._tally.update(f"{_verb(added)} inherited" for added in self._stage.sizes.active(place))
        return tracked

    def allocate(self, target: Place, gpu: int, size: tuple[int, int]) -> Extension:
        """A new extension. The scheduler does not check for room, as after a forced deletion."""
        (gib, cores), pod, known = size, target.pod.spec, self._stage.sizes.extensions
        where = {"pod": pod.name, "pod_uid": pod.uid, "container": target.name}
        claim = extension(f"more-{len(known)}", device=f"vgpu-{gpu}", memory=f"{gib}Gi", cores=str(cores), **where)
        claim.write(self._node.claims)
        known.append(Extension(claim=claim, target=target, gpu=gpu, gib=gib, cores=cores))
        return known[-1]

    async def extend(self, extension: Extension) -> None:
        """Prepares an extension, for the first time or again."""
        expected = None if extension.state is not None else self._rejection(extension)
        after = None if expected else extension.state if extension.state is ExtensionState.ORPHANED else ExtensionState.ACTIVE
        outcome = (
            f"rejected, {expected}"
            if expected
            else "done"
            if extension.state is None
            else f"repeated, {extension.state.name.lower()}"
        )
        before, extension.may = self._stage.stamps(), (after,)
        if await self._is_answered(self._node.prepare(extension.claim), expected):
            extension.state, extension.may = after, ()
            self._tally[f"{_verb(extension)} {outcome}"] += 1
            if expected:
                self._stage.check_unchanged(before)

    async def release(self, extension: Extension, *, excess_mib: int = 0) -> None:
        """Unprepares an extension while its target uses all of its lowered limit, and `excess_mib` more."""
        gib, _ = self._stage.sizes.limits_of(extension.target, without=extension).get(extension.gpu, (0, 0))
        used_mib = int(gib * 1024) + excess_mib
        processes = [{"pid": pid, "used_mib": used_mib, "sm_percent": 0} for pid in self.users_of(extension) if used_mib]
        self._node.node.update_nvml(lambda state: state["gpus"][extension.gpu].update(processes=processes))
        is_pending = bool(processes and excess_mib)
        after = ExtensionState.RELEASING if is_pending else None
        extension.may = (ExtensionState.RELEASING, after)
        if await self._is_answered(self._node.unprepare(extension.claim), "stays allocated" if is_pending else None):
            extension.state, extension.may = after, ()
            self._tally[f"{'detach' if extension.is_attach else 'shrink'} {'pending' if is_pending else 'done'}"] += 1

    def users_of(self, extension: Extension) -> list[int]:
        """The first process of the target, if it runs and can open the GPU."""
        can_open = extension.state is ExtensionState.ACTIVE or (
            extension.state is ExtensionState.RELEASING and not extension.is_attach
        )
        started = [t for t in self._model.predecessors(extension.target) if can_open and t.status is Status.STARTED]
        return [pid for target in started for pid in target.container.pids[:1]]

    def _rejection(self, extension: Extension) -> str | None:
        """A phrase of the error that the first Prepare must return."""
        if self._model.is_made_for(extension.target):
            return "eager"
        if extension.is_attach and self._stage.is_without_nri:
            return "hotplug is disabled"
        if extension.is_attach and HOTPLUG not in extension.target.claim.shares:
            return "not opted in"
        return None if self._stage.sizes.has_room_for(extension) else "capacity"

    async def _is_answered(self, call: Coroutine[Any, Any, object], expected: str | None) -> bool:
        """Whether dra-plugin responded: with an error that has the `expected` phrase, or without one for None."""
        error = ""
        try:
            await call
        except ConnectionBroke:
            assert self._stage.victim is self._node.dra
            self._tally["extension call interrupted"] += 1
            return False
        except KubeletCallFailed as exc:
            error = str(exc)
        assert expected in error if expected else not error, f"expected {expected or 'success'}, got {error or 'success'}"
        return True


def _verb(extension: Extension) -> str:
    return "attach" if extension.is_attach else "resize"
