"""Builds an `Advertisement` from the node's state: reads the driver's files and the topology, and writes the CDI files."""

from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from vgpu_device.answers.cdi_file import encode_files
from vgpu_device.answers.cdi_writer import ensure_cdi_files
from vgpu_device.answers.host_search import find_host_files, node_paths
from vgpu_device.mps.daemons import MpsDaemons
from vgpu_device.offer import Advertisement
from vgpu_device.resources.plan import plan_resources
from vgpu_device.settings.values import Settings, SharingKind
from vgpu_gpus.driver.toolkit import ToolkitSettings
from vgpu_gpus.inventory import Gpu, Inventory
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.topology import read_scores
from vgpu_gpus.owners import Owner, Owners
from vgpu_gpus.topology import PairScores

_PAIR = 2
_SCORES_S = 1.0  # 16 GPUs take some 10 ms


class _ScoreReader:
    """Reads the GPU topology from NVML on a separate thread, so that the GPUs are advertised even if NVML hangs."""

    def __init__(self, nvml: NvmlLibrary) -> None:
        self._nvml = nvml
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="nvml-topology")
        self._gpus: tuple[Gpu, ...] = ()
        self._scores: Future[PairScores] = Future()
        self._scores.set_result(PairScores())

    def read(self, gpus: tuple[Gpu, ...]) -> PairScores:
        """The scores of all pairs. Empty while NVML does not answer, and while no session of it is open."""
        if len(gpus) < _PAIR:
            return PairScores()
        if self._scores.done() and (gpus != self._gpus or not self._scores.result().by_pair):
            self._gpus, self._scores = gpus, self._executor.submit(read_scores, self._nvml, gpus)
        try:
            return self._scores.result(_SCORES_S)
        except TimeoutError:
            return PairScores()


class AdvertisementBuilder:
    """Builds snapshots. Its methods block, normally for a few milliseconds: call them on a thread, one at a time."""

    def __init__(  # noqa: PLR0913 - the last three are keywords
        self,
        owners: Owners,
        nvml: NvmlLibrary,
        daemons: MpsDaemons,
        *,
        cdi_dir: Path,
        proc_root: Path,
        toolkit: ToolkitSettings,
    ) -> None:
        self._owners = owners
        self._scores = _ScoreReader(nvml)
        self._daemons = daemons
        self._cdi_dir = cdi_dir
        self._proc_root = proc_root
        self._toolkit = toolkit

    def make(self, inventory: Inventory, settings: Settings) -> Advertisement:
        """Returns a new snapshot, after writing its CDI files and planning its MPS daemons.

        Raises:
            StorageFailed: a file cannot be read or written.
        """
        offer = self.preview(inventory, settings)
        if any(strategy.is_cdi for strategy in settings.list_strategies):
            ensure_cdi_files(self._cdi_dir, encode_files(inventory, offer.files))
        self._daemons.ensure(offer.plan.resources, reachable={gpu.uuid for gpu in inventory.gpus} - inventory.lost)
        return self.with_mps_health(replace(offer, scores=self._scores.read(inventory.gpus)))

    def preview(self, inventory: Inventory, settings: Settings) -> Advertisement:
        """Returns the resources and files that `make` would advertise. Writes nothing.

        Raises:
            StorageFailed: a file cannot be read.
        """
        ours = frozenset(gpu.uuid for gpu in inventory.gpus if self._owners.owner_of(gpu) is Owner.DEVICE_PLUGIN)
        files = find_host_files(inventory, settings, node_paths(settings, proc_root=self._proc_root, toolkit=self._toolkit))
        return Advertisement(plan=plan_resources(inventory, settings, ours=ours), settings=settings, files=files)

    def with_mps_health(self, offer: Advertisement) -> Advertisement:
        """Returns the snapshot with those shared resources withheld whose MPS daemon is not ready."""
        shared = (resource.name for resource in offer.plan.resources if resource.shared_by is SharingKind.MPS)
        faults = {name: fault for name in shared if (fault := self._daemons.fault(name))}
        return replace(offer, withheld=faults)
