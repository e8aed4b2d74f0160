"""Sets up and releases the devices of claims, through gpu-setup and the vgpu-mps pod.

A claim's record exists from before the first change until the last change is undone. gpu-setup keeps its own journal, so devices
that a crash left partly set up can be released later. A claim that has such devices but no record is an orphan.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import structlog

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_dra.claims.hardware.sharing import SharingSetup
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.inventory import RESCHEDULE_ADVICE, Inventory, MigDevice
from vgpu_gpus.setup.file import ADVICE
from vgpu_kube.allocation import Allocation
from vgpu_kube.mig import memory_slices
from vgpu_state.claims import ClaimRecord, ClaimState, PreparedMig
from vgpu_state.errors import NotReady, PreconditionFailed, VgpuError
from vgpu_state.ids import ClaimUid

_log = structlog.get_logger()

_QUEUES = 2


class SetupPending(NotReady):
    """Raised while the devices cannot be set up yet. What has been done stays, so that a retry continues from there."""


class DeviceSetup:
    """Sets up and releases the MIG instances, time slices and MPS control daemons of claims.

    `setup` is None on a node without gpu-setup. The methods block, and the caller must hold the claim's lock.
    """

    def __init__(self, ledger: Ledger, setup: SetupClient | None, mps_root: Path | None) -> None:
        self._ledger = ledger
        self._setup = setup
        self.sharing = SharingSetup(setup, mps_root)
        self._has_component = setup is not None or mps_root is not None
        self._sweeping = threading.Lock()

    def is_needed(self, record: ClaimRecord) -> bool:
        """Whether the claim has anything to set up and release."""
        return bool(record.dynamic_migs or record.sharing)

    def queues_for(self, uid: ClaimUid, allocation: Allocation | None = None) -> tuple[str, ...]:
        """Returns the worker queue for a call that may wait for gpu-setup or MPS, else (). Unprepare passes no `allocation`.

        There are fewer of these queues than threads, so that a slow or hung GPU never delays the Prepare of a share.
        """
        if allocation is not None:
            has_mig = self._setup is not None and any(memory_slices(result.device) for result in allocation.results)
            may_wait = has_mig or any(config.mps or config.interval for config in allocation.configs)
        else:
            record = self._ledger.records.get(uid)
            may_wait = self._has_component if record is None else self.is_needed(record)
        return (f"device setup {int(uid[-1], 16) % _QUEUES}",) if may_wait else ()

    def check_known(self, allocation: Allocation, inventory: Inventory) -> None:
        """Checks that gpu-setup has reported the GPU of each allocated MIG device. Until then, the device would seem missing.

        Raises:
            SetupPending: gpu-setup has not reported the device's GPU.
        """
        if self._setup is None:
            return
        for gpu in inventory.gpus:
            is_unreported = gpu.is_mig and not gpu.mig_placements and not gpu.mig_devices
            if is_unreported and any(result.device.startswith(f"{gpu.whole_device}-mig-") for result in allocation.results):
                raise SetupPending(
                    f"claim {allocation.claim}: gpu-setup has not reported the MIG devices of GPU {gpu.uuid}; {ADVICE}"
                )

    def set_up(self, record: ClaimRecord, inventory: Inventory) -> ClaimRecord:
        """Performs the remaining setup, and returns the record with the UUIDs of its MIG instances.

        The claim must already be in the ledger.

        Raises:
            SetupPending: gpu-setup or the driver is unavailable, or slow.
            PreconditionFailed: a device cannot be set up as the claim requires.
        """
        recorded = self._ledger.records[record.claim.uid]
        is_in_use = recorded.state is ClaimState.PREPARED and not recorded.is_stale
        if not is_in_use:
            with suppress(VgpuError):  # if an orphan blocks this claim, the setup below raises a more precise error
                self.release_orphans()
        results = list(record.results)
        for position, result in enumerate(results):
            if isinstance(result, PreparedMig) and result.is_dynamic and not (is_in_use and _exists(result, recorded, inventory)):
                mig = self._ensure_instance(result, record, inventory)
                results[position] = replace(result, mig_uuid=mig.uuid)
        with _error_prefix(f"claim {record.claim}"):
            self.sharing.set_up(record, is_in_use=is_in_use)
        return replace(record, results=tuple(results))

    def release(self, uid: ClaimUid) -> None:
        """Undoes `set_up`. If gpu-setup fails for a quarantined or unknown claim, `release_orphans` retries later.

        Raises:
            NotReady: gpu-setup is unavailable, an instance is still in use, or an MPS control daemon has not stopped.
        """
        record = self._ledger.records.get(uid)
        if record is None:
            self._release_unrecorded(uid)
            return
        if record.sharing.mps:
            with _error_prefix(f"claim {record.claim}"):
                self.sharing.release(uid)
        if not (record.dynamic_migs or record.sharing.time_slices):
            return
        if self._setup is None:  # failing would keep the claim's pods Terminating
            _log.warning("MIG instances and time slices not released", claim_uid=uid, reason="this node no longer has gpu-setup")
            return
        with _error_prefix(f"claim {record.claim}"):
            self._setup.release(uid)

    def release_orphans(self) -> None:
        """Releases what was set up for claims that this node does not have. Needs no claim's lock.

        Raises:
            NotReady: as `release`. The other orphans are released all the same.
        """
        if not self._ledger.is_recovered:  # until then, every claim would look like an orphan
            return
        # Prepare adds its record to the ledger and then waits for this lock, so a sweep never releases what it sets up.
        with self._sweeping:
            failures = [*self._sweep(self.sharing), *(() if self._setup is None else self._sweep(self._setup))]
        if failures:
            raise failures[0]

    def _release_unrecorded(self, uid: ClaimUid) -> None:
        """Releases the claim in both gpu-setup and MPS: without a record, either may have set something up."""
        with _error_prefix(f"claim {uid}"):
            self.sharing.release(uid)
        if self._setup is not None:
            with suppress(VgpuError):
                self._setup.release(uid)

    def _sweep(self, holder: SharingSetup | SetupClient) -> list[VgpuError]:
        """Releases the orphans of one component. Returns the failures."""
        try:
            uids = holder.claims()
        except VgpuError as exc:
            return [exc]
        failures = []
        for uid in uids:
            if uid not in self._ledger.records and uid not in self._ledger.quarantined:
                try:
                    holder.release(uid)
                    _log.info("devices of an orphaned claim released", claim_uid=uid)
                except VgpuError as exc:
                    failures.append(exc)
        return failures

    def _ensure_instance(self, result: PreparedMig, record: ClaimRecord, inventory: Inventory) -> MigDevice:
        where = f"claim {record.claim} request {result.request}"
        if self._setup is None:
            raise PreconditionFailed(
                f"{where}: this node cannot create MIG device {result.device}; add components/gpu-setup (Helm: "
                "components.gpu-setup=true)"
            )
        device = inventory.devices().get(result.device)
        if device is None or device.placement is None or device.gpu.uuid != result.gpu_uuid:
            raise PreconditionFailed(f"{where}: GPU {result.gpu_uuid} no longer offers {result.device}; {RESCHEDULE_ADVICE}")
        with _error_prefix(f"{where}: cannot create MIG device {result.device}"):
            placement = device.placement
            return self._setup.ensure_instance(
                record.claim.uid, device.gpu.uuid, profile_id=placement.profile_id, start=placement.start
            )


def _exists(result: PreparedMig, record: ClaimRecord, inventory: Inventory) -> bool:
    """Whether the instance is known to exist. Then containers can restart also while gpu-setup is unavailable."""
    device = inventory.devices().get(result.device)
    actual = device and device.mig and (device.mig.uuid, device.mig.owner)
    return actual == (result.mig_uuid, record.claim.uid)


@contextmanager
def _error_prefix(what: str) -> Iterator[None]:
    try:
        yield
    except NotReady as exc:
        raise SetupPending(f"{what}: {exc}") from exc
    except PreconditionFailed as exc:
        raise PreconditionFailed(f"{what}: {exc}") from exc
