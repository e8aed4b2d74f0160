"""Creates and destroys the claims' MIG instances on one GPU. The caller holds the GPU's lock.

An instance is ours only if the journal has an entry for its placement and it has our mark. The entry is written first, and every
operation starts by comparing the journal with the GPU. So the next operation or poll destroys what a crash left unfinished.

A crash inside NVML's create call leaves an instance without the mark. It is ours if it is empty and its entry is still
`is_creating`, because the placement was free when that entry was written.
"""

from contextlib import suppress
from dataclasses import dataclass, replace

import structlog

from vgpu_daemon.kernel.boottime import boottime_s
from vgpu_gpu_setup.journal import InstanceEntry, SetupJournal
from vgpu_gpus.setup.gpu import ManagedGpu
from vgpu_gpus.setup.instances import GpuInstance
from vgpu_gpus.setup.placements import MigPlacement
from vgpu_gpus.setup.status import GpuStatus
from vgpu_state.errors import NotReady, PreconditionFailed, VgpuError
from vgpu_state.ids import ClaimUid

_log = structlog.get_logger()


@dataclass(frozen=True, slots=True, kw_only=True)
class MigSnapshot:
    """A snapshot of a GPU and its MIG instances.

    `status` is None if it is not in MIG mode. `instances` maps each instance to its journal entry, or to None if it is not ours.
    """

    status: GpuStatus | None
    instances: dict[GpuInstance, InstanceEntry | None]

    @property
    def unwanted(self) -> dict[GpuInstance, InstanceEntry]:
        """Our instances that are released or unfinished."""
        return {
            instance: entry
            for instance, entry in self.instances.items()
            if entry and (entry.is_released or not instance.compute_instances)
        }

    def published(self) -> GpuStatus | None:
        """The GPU's entry of the status file."""
        if self.status is None:
            return None
        owners = {instance.id: entry.claim for instance, entry in self.instances.items() if entry}
        blocking = [*self.unwanted, *(instance for instance, entry in self.instances.items() if entry is None)]
        return replace(
            self.status,
            devices=tuple(replace(mig, owner=owners.get(mig.gpu_instance)) for mig in self.status.devices),
            blocked_slices=frozenset().union(*(instance.slices for instance in blocking)),
            stuck_instances=len(self.unwanted),
        )


class GpuInstances:
    """The instances of one GPU. Every method raises NotReady if NVML fails, and StorageFailed if it cannot write the journal."""

    def __init__(self, gpu: ManagedGpu, journal: SetupJournal) -> None:
        self._gpu = gpu
        self._journal = journal

    def survey(self) -> MigSnapshot:
        """Reads the GPU, and removes the entries whose instance is gone."""
        status, listed = self._gpu.read(now_ms=int(boottime_s() * 1000))
        instances: dict[GpuInstance, InstanceEntry | None] = dict.fromkeys(listed)
        entries = self._journal.instances(self._gpu.uuid)
        marked = self._gpu.marked(instances) if entries else []
        by_placement = {(instance.profile_id, instance.start): instance for instance in instances}
        for entry in entries:
            instance = by_placement.get((entry.profile_id, entry.start))
            if instance and instance in marked:
                instances[instance] = finished = replace(entry, is_creating=False)
                self._journal.update(finished)
            elif instance and entry.is_creating and not instance.compute_instances:
                instances[instance] = entry
            else:
                self._journal.remove(entry)
                _log.info("claim has no MIG instance", claim_uid=entry.claim, gpu=entry.gpu, start=entry.start)
        return MigSnapshot(status=status, instances=instances)

    def clean(self) -> tuple[MigSnapshot, dict[ClaimUid, NotReady]]:
        """Destroys the unwanted instances. Returns the GPU after that, and the failures by claim."""
        survey = self.survey()
        failures = {}
        for instance, entry in survey.unwanted.items():
            try:
                self._gpu.destroy(instance.id)
            except NotReady as exc:
                failures[entry.claim] = exc
            else:
                self._journal.remove(entry)
        return self.survey() if survey.unwanted else survey, failures

    def ensure(self, wanted: InstanceEntry) -> None:
        """Creates the claim's instance, unless it exists.

        Raises:
            PreconditionFailed: the GPU has no such placement, or it is taken.
        """
        survey, _ = self.clean()
        placement = self._placement(survey.status, wanted)
        for instance, entry in survey.instances.items():
            if entry and replace(entry, is_released=False) == wanted and instance.compute_instances:
                self._journal.put(wanted)  # a claim that is prepared again keeps an instance that was too busy to be destroyed
                return
            if not instance.slices.isdisjoint(placement.slices):
                raise self._overlap_error(placement, instance, survey)
        self._journal.put(replace(wanted, is_creating=True))
        try:
            self._gpu.create(placement)
        except VgpuError:
            with suppress(VgpuError):  # the next poll retries
                self._journal.put(wanted)  # an unmarked instance that is there now is not ours
                self.clean()
            raise
        self._journal.put(wanted)

    def _placement(self, status: GpuStatus | None, wanted: InstanceEntry) -> MigPlacement:
        if status is None:
            raise PreconditionFailed(f"GPU {wanted.gpu} is not in MIG mode, and gpu-setup never changes the mode")
        for placement in status.placements:
            if (placement.profile_id, placement.start) == (wanted.profile_id, wanted.start):
                return placement
        raise PreconditionFailed(
            f"GPU {wanted.gpu} has no placement of MIG profile {wanted.profile_id} at memory slice {wanted.start}"
        )

    def _overlap_error(self, placement: MigPlacement, instance: GpuInstance, survey: MigSnapshot) -> VgpuError:
        overlap = (
            f"{placement.profile} at memory slice {placement.start} of GPU {self._gpu.uuid} overlaps GPU instance {instance.id}"
        )
        entry = survey.instances[instance]
        if entry is None:
            return PreconditionFailed(f"{overlap}, which gpu-setup does not own; `nvidia-smi mig -lgi` on the node lists it")
        if instance in survey.unwanted:
            return NotReady(f"{overlap} of claim {entry.claim}, which could not be destroyed yet")
        return PreconditionFailed(f"{overlap} of claim {entry.claim}")
