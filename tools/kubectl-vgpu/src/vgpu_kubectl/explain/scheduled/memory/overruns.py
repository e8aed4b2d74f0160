"""Explains an overrun to the container that caused it, and to those that share its GPU. It names no other pod."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property

from vgpu_kube.documents import Document
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.scheduled.memory.cuda_errors import OutOfMemory
from vgpu_kubectl.explain.scheduled.memory.growth import explain_growth
from vgpu_kubectl.explain.scheduled.memory.overrun_events import PAGE, OverrunHistory, describe_excess, describe_usage, on_gpus
from vgpu_kubectl.explain.scheduled.memory.shares import ContainerShare, find_share
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model import sizes
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.objects.containers import is_oom_kill, last_failure
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound
from vgpu_state.objects.overruns import NeighborOverrun, Overrun
from vgpu_state.units import MIB
from vgpu_state.usage import DeviceUsage

_ASK = markup(t"ask the cluster's operator, to whom `kubectl vgpu doctor` names them: {Link(PAGE)}")
_ROUNDING_BYTES = 6 * MIB  # PyTorch prints GiB with two decimals


@dataclass(frozen=True)  # `cached_property` needs a __dict__
class Container:
    """A container with a claim. Its share is read only when a message needs it."""

    api: Api
    pod: Document
    spec: Document
    status: Document
    history: OverrunHistory

    @property
    def name(self) -> str:
        return str(self.spec["name"])

    @property
    def is_running(self) -> bool:
        return "running" in (self.status.get("state") or {})

    @property
    def runs_well(self) -> bool:
        """Whether it runs, and has recovered from any earlier failure."""
        return self.is_running and not last_failure(self.status)

    @property
    def outside_cause(self) -> Cause:
        """The cause of a reason about what others do on its GPU."""
        return Cause.RISK if self.runs_well else Cause.NEIGHBOR

    @property
    def termination(self) -> Document:
        """The `terminated` state of its latest run that has exited. Empty if there is none."""
        states = (self.status.get("state") or {}, self.status.get("lastState") or {})
        return next((state["terminated"] for state in states if state.get("terminated")), {})

    @property
    def may_have_failed_on_gpu(self) -> bool:
        """Whether it is down after an error that its GPU can have caused."""
        return not self.is_running and bool(self.termination.get("exitCode")) and not is_oom_kill(self.termination)

    @property
    def finished_at(self) -> datetime | None:
        finished = self.termination.get("finishedAt")
        return datetime.fromisoformat(finished) if finished else None

    @property
    def started_at(self) -> datetime | None:
        """The start of its latest run."""
        started = (self.status["state"]["running"] if self.is_running else self.termination).get("startedAt")
        return datetime.fromisoformat(started) if started else None

    @property
    def now(self) -> datetime:
        """The time on its node's clock."""
        return self.history.on_node_clock(self.api.now())

    @property
    def last_ran_at(self) -> datetime | None:
        return self.now if self.is_running else self.finished_at

    @cached_property
    def share(self) -> ContainerShare | None:
        return find_share(self.api, self.pod, self.spec)

    @property
    def parts(self) -> Sequence[DeviceUsage]:
        return self.share.parts if self.share else ()

    def neighbors_at(self, moment: datetime | None) -> NeighborOverrun | None:
        excesses = self.history.of_others(self.name, moment) if moment else []
        return on_gpus(excesses, self.share.gpu_uuids if self.share else ()) if excesses else None


def read_history(api: Api, pod: Document) -> OverrunHistory:
    """Returns the overruns on the pod's GPUs. There are none for a user who cannot list Events."""
    selector = f"involvedObject.kind=Pod,involvedObject.name={pod['metadata']['name']}"
    with suppress(Forbidden, NotFound):
        return OverrunHistory(pod, api.list_all("events", namespace=pod["metadata"]["namespace"], fieldSelector=selector))
    return OverrunHistory(pod, ())


def exceeds_share(error: OutOfMemory, limit_bytes: int) -> bool:
    """Returns whether the allocation would have failed on an empty GPU too, so that no overrun is its cause.

    The free memory that a program sees is the rest of its share, whatever the GPU has. An error with a `detail` follows from it.
    """
    sees_share = error.free_bytes is not None and (error.total_bytes or 0) <= limit_bytes + _ROUNDING_BYTES
    return bool(error.detail) or (error.denied_bytes or 0) > ((error.free_bytes or 0) if sees_share else limit_bytes)


def explain_offender(container: Container, error: OutOfMemory | None) -> tuple[list[Part], bool]:
    """Returns messages if the container exceeds its limit or last exited above it, and whether that also explains the error."""
    name, moment, finished = container.name, container.last_ran_at, container.finished_at
    own = container.history.own(name, moment, since=container.started_at) if moment else None
    stop = container.history.stop(name, container.termination)
    messages: list[Part] = []
    if stop:
        messages.append(
            f"dra-plugin killed container {name} at {container.termination['finishedAt']}: it used {describe_usage(stop)}, "
            "and other containers could not allocate their shares"
        )
    if own and container.is_running:
        effect = "" if own.is_harmless else ", so other containers on its GPU can run out of memory"
        messages.append(f"container {name} uses {describe_usage(own)}{effect}")
    elif own and not stop:
        messages.append(f"container {name} used {describe_usage(own)}")
    elif not stop:
        return [], False
    elif error and error.logged_at and finished and error.logged_at.replace(microsecond=0) > finished:
        return messages, False
    largest = max(filter(None, (own, stop)), key=lambda overrun: overrun.used_bytes)
    return [Explanation(*messages), *_explain_size(container, largest)], True


def explain_victim(container: Container, error: OutOfMemory, happened: str) -> list[Explanation]:
    """Returns messages if other containers exceeded their limits when the error occurred. `happened` describes the error."""
    neighbors = container.neighbors_at(error.logged_at or container.last_ran_at)
    share = container.share if neighbors else None
    if not neighbors or (share and exceeds_share(error, share.limit_bytes)):
        return []
    cause = Explanation(happened, f"at that time, other containers used {describe_excess(neighbors)}")
    if container.neighbors_at(container.now):
        return [cause, Explanation("a larger share does not help against that", _ASK)]
    return [
        cause,
        Explanation(
            "that overrun is no longer reported, so restart the program with the same share", markup(t"if it recurs, {_ASK}")
        ),
    ]


def explain_risk(container: Container) -> Iterator[Reason]:
    """Yields a message about the neighbors of a container whose log has no known error, or cannot be read."""
    has_failed = container.may_have_failed_on_gpu
    if (container.is_running or has_failed) and (neighbors := container.neighbors_at(container.last_ran_at)):
        subject, excess = f"container {container.name}", describe_excess(neighbors)
        if has_failed:
            fact = f"{subject} may have run out of GPU memory: when it exited, other containers used {excess}"
        else:
            fact = f"{subject} can run out of GPU memory below its limit: other containers use {excess}"
        yield Reason(container.outside_cause, fact, _ASK)


def _explain_size(container: Container, overrun: Overrun) -> Iterator[Part]:
    share, size = container.share, sizes.fitting_memory_bytes(overrun.used_bytes)
    if share is None:
        yield (
            Explanation(
                f"{format_quantity(size)} fits that usage, but the room on the GPUs was not checked",
                markup(t"request it, or reduce the usage: {Link(PAGE)}"),
            )
        )
    elif share.limit_bytes >= overrun.used_bytes:
        yield (
            markup(
                t"its share of {format_quantity(share.limit_bytes)} covers that usage, so it has grown since, or the GPU is "
                t"oversubscribed and only {format_quantity(overrun.limit_bytes)} may be on it: {Link(PAGE)}"
            )
        )
    else:
        lead = f"{format_quantity(size)} fits that usage"
        yield from explain_growth(
            container.api, container.pod, container.name, share, size, lead=lead, least_bytes=overrun.used_bytes
        )
