"""`kubectl vgpu describe`: what each container of a pod asked for, was given, is held to and uses, and who says so."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from dataclasses import asdict

from rich.console import RenderableType

from vgpu_kubectl.amounts import UNKNOWN, shown_gib, shown_percent
from vgpu_kubectl.commands.answer import Answer
from vgpu_kubectl.commands.source import Source
from vgpu_kubectl.documents import gpu_number
from vgpu_kubectl.pod_parts import Amount, Part
from vgpu_kubectl.tables import new_table

_Row = tuple[str, str, str, str]


def describe(options: argparse.Namespace, source: Source) -> Answer:
    """The parts of GPUs that the pod's containers have."""
    found = source.describe(options.pod)
    shown: list[RenderableType] = [f"Pod {found.pod}{f' on {found.node}' if found.node else ''}"]
    for part in found.parts:
        shown += ["", _title(part), _table(part)]
    if not found.parts:
        shown.append("No GPU is allocated to it.")
    document = {"pod": found.pod, "node": found.node, "parts": [asdict(part) for part in found.parts], "notes": found.notes}
    return Answer(document=document, shown=[*shown, *(["", *found.notes] if found.notes else [])])


def _title(part: Part) -> str:
    number = gpu_number(part.device)
    gpu = part.use.gpu_uuid if number is None and part.use else f"GPU {number}"
    by = f", as {part.device} by claim {', '.join(part.claims)}" if part.claims else ", as nvidia.com/gpu"
    if part.extensions and not part.claims:
        by = f", attached as {part.device}"
    return f"Container {part.container}: {gpu} of {part.node}{by}"


def _table(part: Part) -> RenderableType:
    table = new_table("", "MEMORY", "COMPUTE", "SOURCE")
    for row in _rows(part):
        table.add_row(*row)
    return table


def _rows(part: Part) -> Iterator[_Row]:
    if part.asked is not None:
        yield "requested", *_limits(part.asked, "all"), f"request {', '.join(part.requests)} of the claim"
    for claim, amount in sorted(part.extensions.items()):
        yield "added", *_limits(amount, "all"), f"extension {claim}"
    if part.given is not None:
        yield "allocated", *_limits(part.given, "all"), "the scheduler, in the claim's status"
    if part.use is None:
        yield "enforced", UNKNOWN, UNKNOWN, "no data from the node's monitor"
        yield "used", UNKNOWN, UNKNOWN, "no data from the node's monitor"
        return
    enforced = Amount(memory_bytes=part.use.memory_limit_bytes, cores_percent=part.use.compute_limit_percent)
    yield "enforced", *_limits(enforced, "no limit"), _enforced_by(part.device)
    used = shown_gib(part.use.memory_used_bytes), shown_percent(part.use.compute_used_percent)
    yield "used", *used, "the GPU driver, via the node's monitor"
    if part.use.virtual_memory_used_bytes:
        yield "", shown_gib(part.use.virtual_memory_used_bytes), "", "of this in the node's main memory, not on the GPU"


def _enforced_by(device: str) -> str:
    if device.startswith("vgpu-"):
        return "the container's limits file, via the node's monitor"
    return "the size of the MIG device" if "mig-" in device.lower() else "not enforced: the container has the whole GPU"


def _limits(amount: Amount, missing: str) -> tuple[str, str]:
    memory = missing if amount.memory_bytes is None else shown_gib(amount.memory_bytes)
    return memory, missing if amount.cores_percent is None else shown_percent(amount.cores_percent)
