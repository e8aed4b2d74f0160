"""`kubectl vgpu describe`: the request, allocation, limits and usage of each container of a pod, with the source of each."""

import argparse
from collections.abc import Iterator
from dataclasses import asdict

from rich.console import RenderableType

from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import UNKNOWN, format_duration, format_gib, format_percent, format_replicas
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.pod_parts import ContainerGpu, GpuAmount
from vgpu_kubectl.model.source import GpuSource
from vgpu_kubectl.model.use import excess_bytes
from vgpu_kubectl.output.tables import new_table
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_state import driver
from vgpu_state.usage import DeviceUsage

_Row = tuple[str, str, str, str]
_IDLE_SHOWN_S = 900


def describe(options: argparse.Namespace, source: GpuSource) -> CommandResult:
    """Returns a table for each GPU of each container of the pod."""
    description = source.describe(options.pod)
    shown: list[RenderableType] = [f"Pod {description.pod}{f' on {description.node}' if description.node else ''}"]
    for part in description.parts:
        shown += ["", _title(part), *(() if part.device == driver.ADMIN_DEVICE else (_table(part),))]
    if not description.parts:
        shown.append("No GPU is allocated to it.")
    document = {
        "pod": description.pod,
        "node": description.node,
        "parts": [asdict(part) for part in description.parts],
        "notes": description.notes,
    }
    return CommandResult(document=document, shown=[*shown, *(["", *description.notes] if description.notes else [])])


def _title(part: ContainerGpu) -> str:
    if not part.device:
        return f"Container {part.container}: {part.count} × {part.resource} of {part.node}"
    if part.device == driver.ADMIN_DEVICE:
        return f"Container {part.container}: admin access to all GPUs of {part.node}, by claim {', '.join(part.claims)}"
    number = gpu_number(part.device)
    gpu = part.use.gpu_uuid if number is None and part.use else f"GPU {number}"
    by = (
        f", as {part.device} by claim {', '.join(part.claims)}"
        if part.claims
        else f", as {part.resource or 'a device plugin resource'}"
    )
    if part.use and part.use.replicas:
        by += f" ({format_replicas(part.use.replicas)})"
    if part.extensions and not part.claims:
        by = f", attached as {part.device}"
    return f"Container {part.container}: {gpu} of {part.node}{by}"


def _table(part: ContainerGpu) -> RenderableType:
    table = new_table("", "MEMORY", "COMPUTE", "SOURCE")
    for row in _rows(part):
        table.add_row(*row)
    return table


def _rows(part: ContainerGpu) -> Iterator[_Row]:
    if part.asked is not None:
        yield "requested", *_requested(part.asked, part), f"request {', '.join(part.requests)} of the claim"
    for claim, amount in sorted(part.extensions.items()):
        yield "added", *_limits(amount, "all"), f"extension {claim}"
    if part.given is not None:
        yield "allocated", *_limits(part.given, "all"), "the scheduler, in the claim's status"
    if part.use is None:
        yield "enforced", UNKNOWN, UNKNOWN, "no data from the node's monitor"
        yield "used", UNKNOWN, UNKNOWN, "no data from the node's monitor"
        return
    if part.use.memory_max_bytes:
        yield "maximum", format_gib(part.use.memory_max_bytes), "", "for borrowing, while its node has memory to lend"
    yield from [("used", "-", "-", "the container is not running")] if part.has_exited else _usage_rows(part.use)
    yield from _history_rows(part.use)


def _usage_rows(use: DeviceUsage) -> Iterator[_Row]:
    if not use.is_memory_only:
        yield _enforced(use)
    if use.is_memory_only or use.driver_memory_limit_state:
        yield _enforced_by_kernel(use)
    via = "the node's monitor" if use.age_s is None else f"the claim's status, {format_duration(use.age_s)} ago"
    yield "used", format_gib(use.memory_used_bytes), format_percent(use.compute_used_percent), f"the GPU driver, via {via}"
    if use.virtual_memory_used_bytes:
        yield "", format_gib(use.virtual_memory_used_bytes), "", "in addition, in the node's main memory"
    if excess := excess_bytes(use):
        yield "overrun", format_gib(excess), "", markup("above the limit; see `kubectl vgpu why`")
    elif use.memory_max_bytes and (borrowed := (use.memory_used_bytes or 0) - (use.memory_limit_bytes or 0)) > 0:
        yield "borrowed", format_gib(borrowed), "", "above its share; other shares can take it back"


def _history_rows(use: DeviceUsage) -> Iterator[_Row]:
    if use.memory_peak_bytes is not None or use.compute_peak_percent is not None:
        peaks = format_gib(use.memory_peak_bytes), format_percent(use.compute_peak_percent)
        yield "peak", *peaks, f"observed for {format_duration(use.observed_s)}; compute is a one-minute mean"
    if use.at_memory_limit_s or use.at_compute_limit_s:
        times = format_duration(use.at_memory_limit_s), format_duration(use.at_compute_limit_s)
        yield "at limit", *times, "time at 95 % of the limit or more"
    if (use.idle_s or 0) >= _IDLE_SHOWN_S:
        yield "idle", "", format_duration(use.idle_s), "time since it last computed"


def _requested(asked: GpuAmount, part: ContainerGpu) -> tuple[str, str]:
    """Formats the request. An omitted amount means all, except that a memory-only share defaults to 1 % of the compute."""
    memory, compute = _limits(asked, "all")
    added = sum(amount.cores_percent or 0 for amount in part.extensions.values())
    is_default = asked.cores_percent is None and part.given is not None and part.given.cores_percent == 1 + added
    return memory, "default" if is_default else compute


def _enforced(use: DeviceUsage) -> _Row:
    limits = GpuAmount(memory_bytes=use.memory_limit_bytes, cores_percent=use.compute_limit_percent)
    if use.memory_max_bytes:
        _, compute = _limits(limits, "no limit")
        return (
            "enforced",
            format_gib(use.memory_current_limit_bytes),
            compute,
            "its current limit, which moves with the loan",
        )
    if use.device.startswith("vgpu-"):
        return "enforced", *_limits(limits, "no limit"), "the container's limits file, via the node's monitor"
    if "mig-" in use.device.lower():
        shared = ", for all its replicas together" if use.replicas else ""
        return "enforced", *_limits(limits, "no limit" if limits.memory_bytes else UNKNOWN), f"the size of the MIG device{shared}"
    if use.replicas:
        return "enforced", UNKNOWN, UNKNOWN, "no limit with time-slicing; with MPS, the GPU divided by its replicas"
    return "enforced", *_limits(limits, "no limit"), "not enforced: the container has the whole GPU"


def _enforced_by_kernel(use: DeviceUsage) -> _Row:
    """Returns the row of the kernel's limit: the only limit of a memory-only share, or an addition to the library's limits."""
    state, expected = use.driver_memory_limit_state, format_gib(use.driver_memory_expected_limit_bytes)
    memory = "no limit" if state == "missing" else format_gib(use.driver_memory_limit_bytes)
    remark = {
        "shrinking": f"; falls to {expected} when usage allows",
        "different": f"; should be {expected}",
        "missing": f"; should be {expected}",
    }.get(state, "")
    source = f"the kernel (dmem.max), via the node's monitor{remark}"
    return ("enforced", memory, "no limit", source) if use.is_memory_only else ("", memory, "", source)


def _limits(amount: GpuAmount, missing: str) -> tuple[str, str]:
    memory = missing if amount.memory_bytes is None else format_gib(amount.memory_bytes)
    return memory, missing if amount.cores_percent is None else format_percent(amount.cores_percent)
