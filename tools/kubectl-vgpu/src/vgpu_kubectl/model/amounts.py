"""Parses amounts, and formats them for people. An unknown amount is shown as a question mark."""

from functools import lru_cache

from vgpu_kube import quantity as quantities
from vgpu_state.errors import MalformedInput
from vgpu_state.units import GIB

UNKNOWN = "?"


@lru_cache(maxsize=1024)
def quantity(value: str | int) -> int:
    """Returns a Kubernetes quantity as an integer, or 0 if it is malformed."""
    try:
        return quantities.parse_quantity(str(value), field="")
    except MalformedInput:
        return 0


def format_gib(amount_bytes: int | None) -> str:
    """Formats an amount of memory, such as "79.6 GiB"."""
    return UNKNOWN if amount_bytes is None else quantities.shown_gib(amount_bytes)


def format_gib_figure(amount_bytes: int | None) -> str:
    """Works like `format_gib` without the unit, for a place where a heading or the next amount has it."""
    return UNKNOWN if amount_bytes is None else f"{amount_bytes / GIB:.1f}"


def format_percent(percent: int | None) -> str:
    """Formats a percentage of a GPU's compute, such as "30 %"."""
    return UNKNOWN if percent is None else f"{percent} %"


def format_replicas(count: int) -> str:
    return "1 replica" if count == 1 else f"{count} replicas"


def format_quantity(amount_bytes: int) -> str:
    """Formats the amount as a manifest or `--memory` accepts it. Shares are allocated in whole Mi."""
    return quantities.format_size(amount_bytes)


def format_duration(seconds: float | None) -> str:
    """Formats a duration as kubectl shows ages, such as "45s", "12m", "5h10m" or "3d4h"."""
    if seconds is None:
        return UNKNOWN
    minutes, hours, days = int(seconds // 60), int(seconds // 3600), int(seconds // 86400)
    if days:
        return f"{days}d{hours % 24}h" if hours % 24 else f"{days}d"
    if hours:
        return f"{hours}h{minutes % 60}m" if minutes % 60 else f"{hours}h"
    return f"{minutes}m" if minutes else f"{int(seconds)}s"
