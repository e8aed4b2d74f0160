"""Validates the command-line values of resize, attach and detach. Each function raises ArgumentTypeError."""

import re
from argparse import ArgumentTypeError

from vgpu_kube import quantity, share_size
from vgpu_kubectl.output.arguments import references
from vgpu_state import ids
from vgpu_state.errors import MalformedInput


def parse_pod(text: str) -> str:
    """Returns the name in NAME or pod/NAME."""
    kind, slash, name = text.rpartition("/")
    if slash and kind.lower() not in ("pod", "pods", "po"):
        raise ArgumentTypeError(f"{text!r} is not a pod; use NAME or pod/NAME, and -n for another namespace")
    try:
        return ids.parse_pod_name(name)
    except MalformedInput as error:
        raise ArgumentTypeError(str(error)) from error


def parse_pod_or_workload(text: str) -> str:
    """Works like `parse_pod`, but returns KIND/NAME of a workload unchanged."""
    kind, slash, _ = text.partition("/")
    if slash and not references.workload_kind(kind) and kind.lower() not in references.POD:
        raise ArgumentTypeError(f"{text!r} is not a pod or a built-in workload, such as deployment/NAME; use -n for a namespace")
    return references.parse_pod_or_workload(text) if slash and references.workload_kind(kind) else parse_pod(text)


def parse_memory_bytes(text: str) -> int:
    """Returns a quantity, rounded up to whole Mi as the scheduler does."""
    if text.startswith(("+", "-")):
        raise ArgumentTypeError(f"{text!r} is relative; specify the total, such as 24Gi")
    try:
        share_size.check_memory(quantity.parse_exactly(text, field="memory"), who=repr(text))
        return quantity.round_up_to_mib(quantity.parse_quantity(text, field="memory"))
    except MalformedInput as error:
        raise ArgumentTypeError(str(error)) from error


def parse_cores_percent(text: str) -> int:
    if not re.fullmatch(r"100|[1-9][0-9]?", text):
        raise ArgumentTypeError(f"{text!r} is not a valid percentage of a GPU's compute; use an integer from 1 to 100")
    return int(text)


def parse_gpu(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,3}", text):
        raise ArgumentTypeError(f"{text!r} is not a valid GPU; use its number in `kubectl vgpu top`")
    return int(text)
