"""The rules for advice that changes a user's object. Pure.

1. An object that a tool manages gets no command. The advice names that tool.
2. Advice that releases a running pod's GPU states the risk before the command, and names the pending pods that compete.
"""

from __future__ import annotations

from collections.abc import Sequence

from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.model.managers import find_manager

_TAKEN = "if a pending pod of any namespace takes"
OUTAGE = f"a running pod stops first, and {_TAKEN} its GPU, that replica is down until a GPU is free again"
DELETION = f"the pod loses its files outside persistent volumes, and {_TAKEN} its GPU, it cannot start until a GPU is free again"
SHRINKING = f"{_TAKEN} the released capacity, the share cannot grow back"
# It precedes the command that labels a node for vgpu-manager.
SECOND_STACK = "two stacks would allocate the same GPUs (docs/migrate/coexistence.md), so if no other serves that node"
_MAX_NAMED = 3


def respect_manager(document: Object | None, edit: str, command: str) -> tuple[str, str]:
    """Returns the edit and the command that change this object. If a tool manages it, the command is empty."""
    if manager := find_manager(document or {}):
        return f"{edit}; make this change through {manager}, because a direct one is undone or makes its next update fail", ""
    return edit, command


def name_competitors(risk: str, competitors: Sequence[str]) -> str:
    """Adds the names of the pending pods to a risk. An empty risk stays empty."""
    if not (risk and competitors):
        return risk
    more = f" and {len(competitors) - _MAX_NAMED} more" if competitors[_MAX_NAMED:] else ""
    return f"{risk} (pending now: {', '.join(competitors[:_MAX_NAMED])}{more})"


def state(edit: str, risk: str, command: str) -> str:
    """Joins the edit, its risk and its command to one clause. The last two may be empty."""
    if risk:
        edit = f"{edit}; risk: {risk}{'; if you accept that' if command else ''}"
    return f"{edit}: `{command}`" if command else edit
