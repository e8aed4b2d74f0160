"""How the GPUs of known machines are connected, as data and as the state of the NVML mock.

Sources: the user guides of DGX-1, DGX-2 and HGX H100, and `nvidia-smi topo -m` in public reports. Where an NVSwitch connects the
GPUs, no link leads from one GPU to another.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import combinations
from typing import Any

ON_ONE_SWITCH, ON_SWITCHES, ON_HOST_BRIDGE, ON_NUMA_NODE, ACROSS_SOCKETS = 10, 20, 30, 40, 50
"""NVML's levels of what two GPUs have in common."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    """A GPU topology. `levels` has a row for each GPU, `nvlinks` the links between two GPUs, the lower index first.

    `switch_links` is the number of links from each GPU to the NVSwitches.
    """

    numa_nodes: tuple[int, ...]
    levels: tuple[tuple[int, ...], ...]
    nvlinks: Mapping[tuple[int, int], int] = field(default_factory=dict)
    switch_links: int = 0

    def connect(self, state: dict[str, Any]) -> None:
        """Connects the first GPUs in the state of the NVML mock like those of this machine."""
        for index, gpu in enumerate(state["gpus"][: len(self.levels)]):
            gpu["ancestors"] = list(self.levels[index])
            gpu["nvlinks"] = [
                state["gpus"][second if index == first else first]["pci_bus_id"]
                for (first, second), count in self.nvlinks.items()
                if index in (first, second)
                for _ in range(count)
            ] + ["switch"] * self.switch_links


def _tree(count: int, *branches: tuple[int, int]) -> tuple[tuple[int, ...], ...]:
    """The levels where GPUs with neighbouring indexes are closest. A branch has a number of GPUs and the level between them."""

    def level(gpu: int, other: int) -> int:
        if gpu == other:
            return 0
        return next((level for size, level in branches if gpu // size == other // size), ACROSS_SOCKETS)

    return tuple(tuple(level(gpu, other) for other in range(count)) for gpu in range(count))


_DOUBLE = ((0, 3), (0, 4), (1, 2), (1, 5), (2, 3), (4, 7), (5, 6), (6, 7))
_SINGLE = ((0, 1), (0, 2), (1, 3), (2, 6), (3, 7), (4, 5), (4, 6), (5, 7))

DGX1_VOLTA = Machine(
    numa_nodes=(0, 0, 0, 0, 1, 1, 1, 1),
    levels=_tree(8, (2, ON_ONE_SWITCH), (4, ON_HOST_BRIDGE)),
    nvlinks=dict.fromkeys(_DOUBLE, 2) | dict.fromkeys(_SINGLE, 1),
)
DGX2 = Machine(
    numa_nodes=(0,) * 8 + (1,) * 8, levels=_tree(16, (2, ON_ONE_SWITCH), (4, ON_SWITCHES), (8, ON_NUMA_NODE)), switch_links=6
)
HGX_H100 = Machine(numa_nodes=(0, 0, 0, 0, 1, 1, 1, 1), levels=_tree(8, (4, ON_NUMA_NODE)), switch_links=18)
PCIE_TWO_SOCKETS = Machine(numa_nodes=(0, 0, 0, 0, 1, 1, 1, 1), levels=_tree(8, (2, ON_ONE_SWITCH), (4, ON_NUMA_NODE)))
BRIDGED_PAIRS = replace(PCIE_TWO_SOCKETS, nvlinks={(first, first + 1): 12 for first in (0, 2, 4, 6)})
BRIDGED_QUADS = replace(PCIE_TWO_SOCKETS, nvlinks={pair: 6 for quad in (range(4), range(4, 8)) for pair in combinations(quad, 2)})
# A workstation that has grown: bridges over pairs in odd slots, three GPUs at one socket and four at the other.
ASYMMETRIC = Machine(
    numa_nodes=(0, 0, 0, 1, 1, 1, 1),
    levels=(
        (0, 10, 40, 50, 50, 50, 50),
        (10, 0, 40, 50, 50, 50, 50),
        (40, 40, 0, 50, 50, 50, 50),
        (50, 50, 50, 0, 30, 20, 40),
        (50, 50, 50, 30, 0, 20, 40),
        (50, 50, 50, 20, 20, 0, 10),
        (50, 50, 50, 40, 40, 10, 0),
    ),
    nvlinks={(0, 2): 4, (1, 6): 2, (3, 5): 1, (4, 6): 3},
)
MACHINES = {
    "DGX-1 Volta": DGX1_VOLTA,
    "DGX-2": DGX2,
    "HGX H100": HGX_H100,
    "PCIe, two sockets": PCIE_TWO_SOCKETS,
    "asymmetric": ASYMMETRIC,
}
