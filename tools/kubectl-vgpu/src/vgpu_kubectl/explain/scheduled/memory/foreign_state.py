"""Explains to a container what others have left on its GPU: memory outside all shares, or a compute mode."""

from collections.abc import Iterator
from datetime import datetime

from vgpu_kubectl.explain.reasons import Reason
from vgpu_kubectl.explain.scheduled.memory.overruns import Container
from vgpu_kubectl.installation.foreign_pods import read_pod_names
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model.amounts import format_gib
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_state.objects.foreign_state import MEMORY, PAGE, ForeignState, describe_effect, describe_pods


def explain_foreign_memory(container: Container, happened: str, *, moment: datetime | None) -> list[Explanation]:
    """Returns messages if memory outside all shares left the container less than its limit. `happened` describes its error."""
    state = next((state for state in _at(container, moment) if state.kind == MEMORY), None)
    if state is None:
        return []
    cause = Explanation(happened, f"at that time, {_describe(container, state)}")
    return [cause, Explanation("a larger share does not help against that", _advise(container, state))]


def explain_foreign_state(container: Container) -> Iterator[Reason]:
    """Yields a message for each finding about the GPU of a container that runs, or has failed with an unknown error."""
    has_failed = container.may_have_failed_on_gpu
    if not (container.is_running or has_failed):
        return
    for state in _at(container, container.last_ran_at):
        lead = "may have failed because" if has_failed else "can fail because"
        fact = f"container {container.name} {lead} {_describe(container, state)}"
        yield Reason(container.outside_cause, fact, _advise(container, state))


def _at(container: Container, moment: datetime | None) -> list[ForeignState]:
    states = container.history.foreign_states(moment) if moment else []
    own = {uuid.lower() for uuid in container.share.gpu_uuids} if states and container.share else set()
    return [state for state in states if not own or state.gpu_uuid.lower() in own]


def _describe(container: Container, state: ForeignState) -> str:
    if state.compute_mode:
        return f"the compute mode of its GPU ({state.gpu_uuid}) is {state.compute_mode}, so {describe_effect(state.compute_mode)}"
    pods = describe_pods(read_pod_names(container.api, container.pod["spec"]["nodeName"], state))
    return f"{format_gib(state.memory_bytes)} of its GPU ({state.gpu_uuid}) were in use outside all shares{pods}"


def _advise(container: Container, state: ForeignState) -> Part:
    ask = markup(
        t"ask the cluster's operator, for whom `kubectl vgpu doctor {container.pod['spec']['nodeName']}` has the remedy: "
        t"{Link(PAGE)}"
    )
    if any((now.gpu_uuid, now.kind) == (state.gpu_uuid, state.kind) for now in _at(container, container.now)):
        return ask
    return Explanation("that is no longer reported, so restart the program with the same share", markup(t"if it recurs, {ask}"))
