"""Validates the self-test's command-line values. Each function raises ArgumentTypeError."""

from argparse import ArgumentTypeError
from contextlib import suppress

from vgpu_kube import quantity
from vgpu_kubectl.output.arguments.durations import parse_duration_s
from vgpu_state.errors import MalformedInput

_MIN_MEMORY_BYTES = 1 << 30
_MAX_TIMEOUT_S = 3600


def parse_memory_bytes(text: str) -> int:
    """Returns a quantity, rounded up to whole Mi as the scheduler does."""
    try:
        amount = quantity.parse_quantity(text, field="memory")
    except MalformedInput as error:
        raise ArgumentTypeError(str(error)) from error
    if amount < _MIN_MEMORY_BYTES:
        raise ArgumentTypeError(f"{text!r} is too small; use at least 1Gi, for two CUDA contexts")
    return quantity.round_up_to_mib(amount)


def parse_timeout_s(text: str) -> int:
    """Returns a duration. A number without a unit is in seconds."""
    with suppress(ArgumentTypeError):  # its examples are too long for a timeout
        if (seconds := parse_duration_s(f"{text}s" if text.isdecimal() else text)) <= _MAX_TIMEOUT_S:
            return seconds
    raise ArgumentTypeError(f"{text!r} is not a valid timeout; use 1s to 1h, such as 90s or 1m30s")
