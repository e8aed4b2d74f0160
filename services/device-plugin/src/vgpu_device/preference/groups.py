"""Finds the group of GPUs with the highest sum of pair scores, by trying all groups that are not equivalent.

There are 12870 groups of 8 among 16 GPUs. Each extends a smaller group by a GPU with a higher position, so none is built twice,
and its sum needs one addition. This takes about 10 ms, and much less if the GPUs are connected uniformly.
"""

import heapq
from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence

_LANE_BITS = 32
_LANE = (1 << _LANE_BITS) - 1
# More GPUs have too many groups. Only the best ones of each size are then extended, and the result may not be optimal.
_MAX_EXHAUSTIVE_GPUS = 16
_KEPT = 500

# The GPUs as a bit mask, the sum of their scores, and what each GPU would add to that sum, packed into the lanes of an integer.
_Group = tuple[int, int, int]


def best_group(
    scores: Sequence[Sequence[int]], size: int, *, required: Collection[int], places: Sequence[Hashable]
) -> tuple[int, ...]:
    """Returns the positions of the best `size` GPUs, ascending.

    `scores` has a row for each GPU. `required` has fewer than `size` positions, which must be included. Among equal groups, the
    one on the fewest `places` (a GPU's NUMA node) wins, and then the one with the lowest positions.
    """
    free = [position for position in range(len(scores)) if position not in required]
    rows = [_packed(scores[row][peer] for peer in free) for row in free]
    first = _earlier_twins(free, scores, places)
    groups: Iterable[_Group] = [(0, 0, _packed(sum(scores[position][peer] for peer in required) for position in free))]
    for missing in range(size - len(required), 0, -1):
        groups = _grown(groups, rows, first, end=len(free) - missing + 1)
        if len(free) > _MAX_EXHAUSTIVE_GPUS:
            groups = heapq.nlargest(_KEPT, groups, key=lambda group: group[1])
    equals = _highest(groups)
    chosen = _on_fewest_places(equals, [places[position] for position in free], {places[position] for position in required})
    return tuple(sorted([*required, *(position for bit, position in enumerate(free) if chosen >> bit & 1)]))


def _grown(groups: Iterable[_Group], rows: Sequence[int], first: Sequence[int], *, end: int) -> Iterator[_Group]:
    """Yields each group extended by one GPU before position `end`. A list of them all would take megabytes."""
    for bits, total, gains in groups:
        for position in range(bits.bit_length(), end):
            if bits & first[position] == first[position]:
                yield bits | 1 << position, total + (gains >> _LANE_BITS * position & _LANE), gains + rows[position]


def _highest(groups: Iterable[_Group]) -> list[int]:
    """The groups with the highest sum, as bits."""
    highest = -1
    equals: list[int] = []
    for bits, total, _ in groups:
        if total > highest:
            highest, equals = total, []
        if total == highest:
            equals.append(bits)
    return equals


def _packed(numbers: Iterable[int]) -> int:
    return sum(number << _LANE_BITS * lane for lane, number in enumerate(numbers))


def _earlier_twins(free: Sequence[int], scores: Sequence[Sequence[int]], places: Sequence[Hashable]) -> list[int]:
    """Returns, for each GPU, the bit mask of the earlier GPUs that are equivalent to it: they have the same scores and place.

    A group with only the later GPU is as good as the one with the earlier GPU, which wins by its position.
    """

    def are_twins(left: int, right: int) -> bool:
        if places[left] != places[right]:
            return False
        return all(
            scores[left][position] == scores[right][position] for position in range(len(scores)) if position not in (left, right)
        )

    return [
        sum(1 << bit for bit, earlier in enumerate(free[:end]) if are_twins(earlier, later)) for end, later in enumerate(free)
    ]


def _on_fewest_places(groups: Iterable[int], places: Sequence[Hashable], used: Collection[Hashable]) -> int:
    """The first group that adds the fewest places to those that are `used` already."""
    others = [
        sum(1 << position for position, place in enumerate(places) if place == unused) for unused in set(places) - set(used)
    ]
    return min(groups, key=lambda group: sum(1 for place in others if group & place))
