"""Chooses among devices of which several are on one unit: replicas of one device, or MIG devices of one GPU."""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Mapping

# The rank of a unit, by how many of its ids are chosen, how many are free, and how many are still to be chosen. The lowest rank
# is next.
_Rank = Callable[[int, int, int], tuple[int, ...]]


def distribute(unit_of: Mapping[str, Hashable], *, required: Collection[str], size: int) -> Collection[str]:
    """Chooses `size` ids, including all `required` ones, on as many units as possible. The emptiest unit comes first.

    `unit_of` has the unit of each free id. Its order breaks ties.
    """
    return _choose(unit_of, required, size, lambda chosen, free, missing: (chosen, -free))


def pack(unit_of: Mapping[str, Hashable], *, required: Collection[str], size: int) -> Collection[str]:
    """Works like `distribute`, but uses as few units as possible. The fullest unit with room for the rest comes first."""

    def rank(chosen: int, free: int, missing: int) -> tuple[int, ...]:
        return (not chosen, free < missing, free if free >= missing else -free)

    return _choose(unit_of, required, size, rank)


def _choose(unit_of: Mapping[str, Hashable], required: Collection[str], size: int, rank: _Rank) -> Collection[str]:
    result = set(required)
    chosen = Counter(unit_of[device_id] for device_id in required)
    free: defaultdict[Hashable, list[str]] = defaultdict(list)
    for device_id, unit in unit_of.items():
        if device_id not in result:
            free[unit].append(device_id)
    while len(result) < size:
        missing = size - len(result)
        unit = min(
            (candidate for candidate in free if free[candidate]),
            key=lambda candidate: rank(chosen[candidate], len(free[candidate]), missing),
        )
        result.add(free[unit].pop(0))
        chosen[unit] += 1
    return result
