"""Describes a running pod by what was measured: each share's size, peak and time at its limit, and recent exits.

Many programs survive a denied allocation without logging it, so this reads no log.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.advice.fractions import find_fraction
from vgpu_kubectl.explain.scheduled import borrowing
from vgpu_kubectl.explain.scheduled.memory.growth import explain_growth, explain_outgrown_manifest
from vgpu_kubectl.explain.scheduled.memory.out_of_memory import containers_with_claims
from vgpu_kubectl.explain.scheduled.memory.overruns import Container
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model import sizes
from vgpu_kubectl.model.amounts import format_duration, format_quantity
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.objects.containers import explain_kill
from vgpu_kubectl.transport.api import Api
from vgpu_state.usage import DeviceUsage

_RECENT = timedelta(days=1)


@dataclass(frozen=True, slots=True, kw_only=True)
class Measurement:
    """A container with the usage of each of its shares. `shares` is empty if their usage is unknown."""

    container: Container
    shares: Sequence[DeviceUsage]

    def describe(self) -> Iterator[str]:
        """Yields the facts, without advice."""
        container = self.container
        for share in self.shares:
            yield f"container {container.name}: {_describe_share(share)}"
        if not self.shares and container.share:
            size = format_quantity(container.share.limit_bytes)
            yield markup(t"container {container.name}: share {size}, usage unknown: docs/use/kubectl-vgpu.md#your-own-usage")
        if age := _age_of_recent_exit(container):
            end = container.termination
            reason = f" ({end['reason']})" if end.get("reason") else ""
            yield f"container {container.name}: last exit {age} ago, with code {end.get('exitCode', 0)}{reason}"

    def explain(self) -> Iterator[Part]:
        """Yields what the facts mean for a container that looks healthy, with the remedies."""
        container = self.container
        if container.status.get("ready") and _age_of_recent_exit(container) and not borrowing.explain_stop(container):
            yield from filter(None, [explain_kill(container.pod, container.name, container.termination)])
        yield from borrowing.explain_unavailable(container)
        reached = [share.memory_limit_bytes or 0 for share in self.shares if share.at_memory_limit_s]
        if reached and container.is_running and container.share and not find_fraction(container.pod, container.name):
            size = sizes.fitting_memory_bytes(max(reached))
            happened = f"container {container.name} has reached its GPU memory limit"
            lead = Explanation(
                happened,
                "at its limit, a program can fail requests or fall back to the CPU",
                f"unless it fills any share by design, try {format_quantity(size)}",
            )
            yield from borrowing.explain_denial(container, None, happened) or explain_growth(
                container.api, container.pod, container.name, container.share, size, lead=lead
            )
        elif container.share:
            yield from explain_outgrown_manifest(container.api, container.pod, container.name)


def read_measurements(api: Api, pod: Document) -> list[Measurement]:
    """Returns a measurement for each container with a claim that has started, unless it has completed."""
    containers = containers_with_claims(api, pod) if fields.phase(pod) == "Running" else []
    started = [container for container in containers if container.is_running or container.termination.get("exitCode")]
    return [Measurement(container=container, shares=list(filter(_is_share, container.parts))) for container in started]


def _is_share(part: DeviceUsage) -> bool:
    return part.device.startswith("vgpu-") and bool(part.memory_limit_bytes)


def _describe_share(share: DeviceUsage) -> str:
    size = f"share {format_quantity(share.memory_limit_bytes or 0)} of GPU {gpu_number(share.device)}"
    size += f", maximum {format_quantity(share.memory_max_bytes)}" if share.memory_max_bytes else ""
    if share.memory_peak_bytes is None:
        return f"{size}, peak unknown"
    memory = f"{'never' if share.at_memory_limit_s == 0 else format_duration(share.at_memory_limit_s)} at its memory limit"
    compute = f" and {format_duration(share.at_compute_limit_s)} at its compute limit" if share.at_compute_limit_s else ""
    age = "" if share.age_s is None else f", as of {format_duration(share.age_s)} ago"
    return (
        f"{size}, peak {format_quantity(share.memory_peak_bytes)}, {memory}{compute} in {format_duration(share.observed_s)}{age}"
    )


def _age_of_recent_exit(container: Container) -> str:
    """Returns a duration such as "5m", or "" without a recent exit."""
    if container.finished_at is None or (age := container.now - container.finished_at) > _RECENT:
        return ""
    return format_duration(max(age.total_seconds(), 0))
