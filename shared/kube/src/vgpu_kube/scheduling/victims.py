"""Reduces a set of pods whose deletion makes room, for preemption and for the advice of `kubectl vgpu why`. Pure.

Source: kubernetes, pkg/scheduler/framework/plugins/defaultpreemption, `SelectVictimsOnNode`.
"""

from collections.abc import Callable, Sequence


def spare(candidates: Sequence[str], makes_room: Callable[[frozenset[str]], bool]) -> frozenset[str]:
    """Returns the candidates that must be deleted. It tries to keep each, in their order. Deleting all must make room."""
    gone = frozenset(candidates)
    for candidate in candidates:
        if candidate in gone and makes_room(gone - {candidate}):
            gone -= {candidate}
    return gone
