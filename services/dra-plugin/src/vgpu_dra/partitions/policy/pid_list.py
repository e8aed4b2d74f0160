"""Chooses which processes of a container its PID list names, when it has more than the enforcement library reads. No I/O.

If the driver reports a process by its PID inside the container, the list has both PIDs of each process, because NVML's functions
differ in which of the two they report.
"""

from collections.abc import Sequence

from vgpu_state.files.pids import MAX_PIDS


def max_processes(*, has_own_pids: bool) -> int:
    """Returns how many processes a list holds."""
    return MAX_PIDS // 2 if has_own_pids else MAX_PIDS


def plan_list(found: Sequence[int], *, gpu_users: frozenset[int], has_own_pids: bool, registered: Sequence[int]) -> Sequence[int]:
    """Selects the host PIDs to list from `found`, which are all processes of the container in ascending order.

    If not all fit, `gpu_users` come first, which are the node's processes that used a GPU at the last poll. Those of `found`
    that have `registered` follow, in that order. The highest PIDs fill the rest, because they are usually the youngest.
    """
    room = max_processes(has_own_pids=has_own_pids)
    if len(found) <= room:
        return found
    by_priority = dict.fromkeys((*sorted(gpu_users.intersection(found)), *registered, *reversed(found[-room:])))
    return sorted(list(by_priority)[:room])


def plan_registered(found: Sequence[int], *, new: Sequence[int], earlier: Sequence[int]) -> list[int]:
    """Returns the processes of `found` that have registered, the latest first, and no more than a list holds."""
    running = {*new, *earlier}.intersection(found)
    return [pid for pid in dict.fromkeys((*new, *earlier)) if pid in running][:MAX_PIDS]
