"""Finds the nodes that a preemption has left tainted. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import datetime

from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kubectl.features.doctor.finding import Finding, join_names, note, wrong

_STALE_S = holds.MAX_HOLD_S + 30


def check_holds(nodes: Iterable[Document], *, now: datetime, is_installed: bool) -> Iterator[Finding]:
    """Reports the held nodes. A hold is stale if it is too old, or if nothing of this driver is installed."""
    taints = {node["metadata"]["name"]: taint for node in nodes if (taint := holds.hold_taint(node))}
    ages_s = {name: now.timestamp() - holds.held_since_s(taint) for name, taint in sorted(taints.items())}
    stale = [name for name, age_s in ages_s.items() if age_s > _STALE_S or not is_installed]
    if stale:
        yield wrong(
            f"a preemption has left its taint on these nodes, which keeps new pods off them: {join_names(stale)}",
            f"check that the Deployment vgpu-controller runs; if you removed it, run `kubectl taint nodes {' '.join(stale)} "
            f"{holds.KEY}-`",
        )
    if current := [name for name in ages_s if name not in stale]:
        yield note(f"these nodes accept no other new pod until a preemption is complete: {join_names(current)}")
