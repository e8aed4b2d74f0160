"""How GPUs are connected: a score for each pair, by PCIe path and NVLinks, and the NVLink groups. Pure.

Source of the scores: go-gpuallocator, gpuallocator/besteffort_policy.go.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import combinations

from vgpu_state.ids import GpuUuid

_NVLINK_SCORE = 100
_MOST_NVLINKS = 18


# By the closest ancestor that two GPUs have in common. Source: nvml.h, nvmlGpuTopologyLevel_t.
_LEVEL_SCORES = {
    0: 60,  # the board
    10: 50,  # one PCIe switch
    20: 40,  # several PCIe switches
    30: 30,  # the host bridge
    40: 20,  # the NUMA node
    50: 10,  # the machine
}


def pair_score(level: int | None, *, nvlinks: int) -> int:
    """The score of two GPUs. `level` is NVML's number of their common ancestor, None where it is not known.

    `nvlinks` are those that lead directly from one to the other, not to a switch.
    """
    return (0 if level is None else _LEVEL_SCORES.get(level, 0)) + _NVLINK_SCORE * min(nvlinks, _MOST_NVLINKS)


@dataclass(frozen=True, slots=True, kw_only=True)
class PairScores:
    """The scores of the pairs of GPUs that are known."""

    by_pair: Mapping[frozenset[GpuUuid], int] = field(default_factory=dict)

    def of(self, one: GpuUuid, other: GpuUuid) -> int:
        """The score of two GPUs. 0 if it is not known, and for a GPU with itself."""
        return self.by_pair.get(frozenset((one, other)), 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Nvlinks:
    """The active NVLinks of the GPU at the PCI address `address`. `direct` counts them by the address at the far end."""

    address: str | None
    direct: Mapping[str, int] = field(default_factory=dict)
    has_switch: bool = False

    def count_to(self, other: Nvlinks) -> int:
        """The direct links between two GPUs. One end is enough to know them."""
        return max(self.direct.get(other.address or "", 0), other.direct.get(self.address or "", 0))


def nvlink_groups(links: Mapping[int, Nvlinks]) -> dict[int, int]:
    """The group of each GPU that has one, both by minor. Every two GPUs of a group are linked, directly or through NVSwitches.

    CUDA does not route peer access through a third GPU, so a cube mesh is two groups of four. A group has the number of its
    lowest minor. The NVSwitch group has the lowest minor outside the other groups, so it keeps its number when a GPU leaves it.
    """
    groups: dict[int, int] = {}
    unswitched = {minor: gpu_links for minor, gpu_links in links.items() if not gpu_links.has_switch}
    while clique := _best_clique({minor: gpu_links for minor, gpu_links in unswitched.items() if minor not in groups}):
        groups |= dict.fromkeys(clique, clique[0])
    switched = links.keys() - unswitched.keys()
    if len(switched) > 1:
        groups |= dict.fromkeys(switched, min(links.keys() - groups.keys()))
    return groups


def _best_clique(links: Mapping[int, Nvlinks]) -> tuple[int, ...]:
    """The largest set of pairwise linked GPUs, in ascending order. Ties go to the most links, then to the lowest minors."""
    minors = sorted(links)
    counts = {
        (first, second): count for first, second in combinations(minors, 2) if (count := links[first].count_to(links[second]))
    }
    cliques: list[tuple[int, ...]] = list(counts)
    while larger := [(*clique, new) for clique in cliques for new in minors if all((old, new) in counts for old in clique)]:
        cliques = larger
    return max(cliques, key=lambda clique: sum(counts[pair] for pair in combinations(clique, 2)), default=())
