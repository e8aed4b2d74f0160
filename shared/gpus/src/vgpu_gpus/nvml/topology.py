"""Reads from NVML how the GPUs are connected."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import combinations
from typing import Any

import pynvml

from vgpu_gpus.inventory import Gpu
from vgpu_gpus.nvml import pci
from vgpu_gpus.nvml.library import NvmlLibrary, is_unavailable, query_if_supported, text
from vgpu_gpus.topology import Nvlinks, PairScores, nvlink_groups, pair_score
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid

# Links rarely change, but those to an NVSwitch may come up only after Fabric Manager has started.
_POLLS_PER_READ = 12


def read_scores(library: NvmlLibrary, gpus: Iterable[Gpu]) -> PairScores:
    """Returns the scores of all pairs, without those that NVML fails to report. May block forever, like any NVML call."""
    try:
        with library.borrowed():
            return _read(gpus)
    except NotReady:
        return PairScores()


class NvlinkGroups:
    """Adds the NVLink groups to each inventory of one reader, on that reader's thread.

    A GPU keeps its last known links while it is lost and while NVML fails, so that neither changes the groups.
    """

    def __init__(self) -> None:
        self._links: dict[int, Nvlinks] = {}  # by minor
        self._groups: dict[int, int] = {}
        self._read_for: list[tuple[GpuUuid, int, bool]] = []
        self._polls_left = 0

    def assign(self, gpus: Sequence[Gpu], *, may_reread: bool) -> tuple[Gpu, ...]:
        """Returns the GPUs with their groups. Needs an open session, and raises no NVML error.

        Without `may_reread`, and for a single GPU, the links are read only if the GPUs have changed.
        """
        present = [(gpu.uuid, gpu.minor, gpu.is_mig) for gpu in gpus]
        self._polls_left -= 1
        if present != self._read_for or (may_reread and len(gpus) > 1 and self._polls_left <= 0):
            self._read_for, self._polls_left = present, _POLLS_PER_READ
            self._links |= {gpu.minor: self._current(gpu) for gpu in gpus}
            self._groups = nvlink_groups(self._links)
        return tuple(replace(gpu, nvlink_group=self._groups.get(gpu.minor)) for gpu in gpus)

    def _current(self, gpu: Gpu) -> Nvlinks:
        if gpu.is_mig:
            return Nvlinks(address=None)  # MIG devices have no peer access over NVLink
        handle = _query(pynvml.nvmlDeviceGetHandleByUUID, gpu.uuid)
        links, is_complete = (Nvlinks(address=gpu.traits.pci_bus_id), False) if handle is None else _links(gpu, handle)
        return links if is_complete and links.address else self._links.get(gpu.minor, links)


def _read(gpus: Iterable[Gpu]) -> PairScores:
    handles = [(gpu, _query(pynvml.nvmlDeviceGetHandleByUUID, gpu.uuid)) for gpu in gpus]
    ends = [(gpu, handle, _links(gpu, handle)[0]) for gpu, handle in handles if handle is not None]
    scores = {}
    for (first, handle, links), (second, other_handle, other_links) in combinations(ends, 2):
        level = _query(pynvml.nvmlDeviceGetTopologyCommonAncestor, handle, other_handle)
        nvlinks = links.count_to(other_links)
        if level is not None or nvlinks:
            scores[frozenset((first.uuid, second.uuid))] = pair_score(level, nvlinks=nvlinks)
    return PairScores(by_pair=scores)


def _links(gpu: Gpu, handle: Any) -> tuple[Nvlinks, bool]:  # Any: pynvml's opaque pointer
    """The active links, and whether NVML answered for all of them."""
    direct: Counter[str] = Counter()
    is_complete = True
    for link in range(pynvml.NVML_NVLINK_MAX_LINKS):
        try:
            if not pynvml.nvmlDeviceGetNvLinkState(handle, link):
                continue
            # By type, because a virtual machine may not see the switch's address. A GPU on a switch has no direct links.
            if (
                query_if_supported(partial(pynvml.nvmlDeviceGetNvLinkRemoteDeviceType, handle, link))
                == pynvml.NVML_NVLINK_DEVICE_TYPE_SWITCH
            ):
                return Nvlinks(address=gpu.traits.pci_bus_id, has_switch=True), True
            if far := pci.bus_id(text(pynvml.nvmlDeviceGetNvLinkRemotePciInfo(handle, link).busId)):
                direct[far] += 1
        except pynvml.NVMLError as exc:
            is_complete &= is_unavailable(exc) or exc.value == pynvml.NVML_ERROR_INVALID_ARGUMENT  # no link with this number
    return Nvlinks(address=gpu.traits.pci_bus_id, direct=direct), is_complete


def _query(ask: Callable[..., Any], *about: Any) -> Any:
    """Runs an NVML query. Returns None on any NVML error."""
    try:
        return ask(*about)
    except pynvml.NVMLError:
        return None
