"""Finds the GPUs that this node's claims hold. Pods may still use them after an operator has moved them to device-plugin.

Reads the `claims/` tree, which dra-plugin writes.
"""

from collections.abc import Callable, Collection, Iterable
from pathlib import Path, PurePosixPath

import structlog

from vgpu_daemon.faults import Fault, Faults
from vgpu_gpus.claim_file import read_gpu_minors
from vgpu_gpus.inventory import Gpu
from vgpu_state.errors import VgpuError
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_state.layout import Layout
from vgpu_state.reader import ClaimsReader, Stamp, directory_stamp

_log = structlog.get_logger()


class ClaimedGpus:
    """Caches the GPUs of each claim, so that a poll is cheap while no claim is added or removed.

    `cdi_dir` has the CDI files of the claims. `gpus` returns the GPUs of the node.
    """

    def __init__(self, agent: Layout, cdi_dir: Path, gpus: Callable[[], Iterable[Gpu]]) -> None:
        self._path = str(agent.claims)
        self._reader = ClaimsReader(agent)
        self._cdi_dir = PurePosixPath(cdi_dir)
        self._node_gpus = gpus
        self._stamp: Stamp | None = None
        self._recorded: dict[ClaimUid, frozenset[GpuUuid]] = {}
        self._assumed: frozenset[GpuUuid] = frozenset()
        self._fault = Fault()
        self._faults: Faults[ClaimUid] = Faults()

    def read(self) -> frozenset[GpuUuid]:
        """Returns the GPUs that any claim holds now. For a claim with an unreadable record, it uses the claim's CDI file."""
        try:
            stamp = directory_stamp(self._path)
            if stamp != self._stamp:
                uids = self._reader.claim_uids()
                self._faults.keep(uids)
                gpus_by_claim = {uid: self._recorded[uid] if uid in self._recorded else self._gpus_in_record(uid) for uid in uids}
                self._recorded = {uid: gpus for uid, gpus in gpus_by_claim.items() if gpus is not None}
                unread = gpus_by_claim.keys() - self._recorded.keys()
                self._assumed = self._gpus_in_cdi_files(unread)
                self._stamp = None if unread else stamp  # a claim gets its directory before its record
            self._fault.end()
        except VgpuError as exc:
            if self._fault.begins(str(exc)):
                _log.warning("failed to read claims", reason=str(exc))
        return self._assumed.union(*self._recorded.values())

    def _gpus_in_record(self, uid: ClaimUid) -> frozenset[GpuUuid] | None:
        """Returns the GPUs in the claim's record, or None if there is no readable record."""
        try:
            record = self._reader.record(uid)
        except VgpuError as exc:
            if self._faults.begins(uid, str(exc)):
                _log.warning("failed to read claim", claim_uid=uid, reason=str(exc))
            return None
        return None if record is None else frozenset(result.gpu_uuid for result in record.results if result.occupies)

    def _gpus_in_cdi_files(self, uids: Collection[ClaimUid]) -> frozenset[GpuUuid]:
        minors = frozenset(minor for uid in uids for minor in read_gpu_minors(self._cdi_dir, uid))
        return frozenset(gpu.uuid for gpu in self._node_gpus() if gpu.minor in minors) if minors else frozenset()
