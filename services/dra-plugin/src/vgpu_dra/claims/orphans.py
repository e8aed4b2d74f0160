"""Stops the companion pods of terminated target pods whose claim stays prepared because other pods share it.

On the node, a terminated pod is indistinguishable from one that is about to restart, so the claim's status.reservedFor decides.
"""

import asyncio
from functools import partial

import structlog

from vgpu_daemon.faults import Faults
from vgpu_daemon.workers import Workers
from vgpu_dra.claims.extensions import Extensions
from vgpu_dra.claims.lookup import ClaimSource
from vgpu_dra.tree.ledger import Ledger
from vgpu_kube.allocation import may_be_reserved_for
from vgpu_state.errors import VgpuError
from vgpu_state.ids import ClaimUid
from vgpu_state.objects.extensions import Extension

_log = structlog.get_logger()

POLL_S = 15.0


class OrphanedExtensions:
    """Finds extensions whose target pod has terminated.

    It queries the API server only if an active one's target is not running.
    """

    def __init__(self, source: ClaimSource, extensions: Extensions, ledger: Ledger, workers: Workers) -> None:
        self._source = source
        self._extensions = extensions
        self._ledger = ledger
        self._workers = workers
        self._faults: Faults[ClaimUid] = Faults()

    async def serve(self) -> None:
        while True:
            await self.poll()
            await asyncio.sleep(POLL_S)

    async def poll(self) -> None:
        """Checks each extension once."""
        faults = {}
        for uid, record in list(self._ledger.records.items()):
            try:
                if record.extension and self._extensions.is_active(uid) and await self._has_terminated(record.extension):
                    await self._workers.run(partial(self._orphan, uid), queues=(uid,))
            except VgpuError as exc:
                faults[uid] = str(exc)
        for uid, reason in self._faults.replace(faults).items():
            _log.warning("cannot check the target of an extension", claim_uid=uid, reason=reason)

    async def _has_terminated(self, extension: Extension) -> bool:
        home = self._ledger.records.get(extension.home)
        if home is None or await self._workers.run(partial(self._extensions.has_live_target, extension)):
            return False
        return not may_be_reserved_for(await self._source.fetch(home.claim), extension.target.pod)

    def _orphan(self, uid: ClaimUid) -> None:
        with self._extensions.locked(uid):
            self._extensions.orphan(uid)
        _log.info("target of extension has terminated", claim_uid=uid)
