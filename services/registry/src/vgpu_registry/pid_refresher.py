"""Keeps the PID lists of running containers up to date: compares them with the containers' processes every ten seconds.

A process registers when it first uses the GPU. This check finds the processes that were forked, or have exited, since then.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import structlog

from vgpu_daemon.faults import Fault, Faults
from vgpu_registry.batches import Batches
from vgpu_registry.containers.index import Index
from vgpu_registry.containers.processes import Processes
from vgpu_registry.metrics import Metrics
from vgpu_registry.policy import BoundPartition, PartitionRef
from vgpu_registry.registrations_client import RegistrationsClient, WrittenList
from vgpu_state.errors import NotReady, StorageFailed, Superseded, VgpuError

_log = structlog.get_logger()

PERIOD_S = 10.0
_MAX_CONSECUTIVE_NOT_READY = 3
# Containers that are read in one call on a thread. A thread switch costs more than reading one container, but a registration
# must not wait for all files of the node.
_GROUP = 64


class PidRefresher:
    """Periodically has dra-plugin record the current PIDs of each running container.

    `batches` keeps it from doing so at the same time as a registration of that container.
    """

    def __init__(
        self, *, index: Index, processes: Processes, dra: RegistrationsClient, batches: Batches, metrics: Metrics
    ) -> None:
        self._index = index
        self._processes = processes
        self._dra = dra
        self._batches = batches
        self._metrics = metrics
        self._failing = Faults[PartitionRef]()
        self._truncated = Faults[PartitionRef]()
        # dra-plugin reads the cgroup after we do, so only it knows which processes a list names.
        self._written: dict[PartitionRef, WrittenList] = {}
        self._stall = Fault()

    async def serve(self) -> None:
        """Checks all containers every ten seconds until cancelled."""
        while True:
            await asyncio.sleep(PERIOD_S)
            await self.refresh()

    async def refresh(self) -> None:
        """Checks each running container once. A failure is logged when it begins and when it ends; the next round retries.

        The round ends early when dra-plugin is not ready for three containers in a row, since it would reject the others too.
        """
        try:
            holdings = [holding for holding in await self._index.holdings() if holding.is_live]
        except (NotReady, StorageFailed) as exc:  # the claims tree cannot be read
            self._note_stall(str(exc))
            return
        live = {holding.partition for holding in holdings}
        self._failing.keep(live)
        self._truncated.keep(live)
        self._written = {partition: written for partition, written in self._written.items() if partition in live}
        unchanged = await self._unchanged(holdings)
        self._metrics.rereads.labels("same").inc(len(unchanged))
        consecutive = 0
        for holding in holdings:
            not_ready = None if holding.partition in unchanged else await self._check(holding)
            consecutive = 0 if not_ready is None else consecutive + 1
            if not_ready is not None and consecutive == _MAX_CONSECUTIVE_NOT_READY:
                self._note_stall(str(not_ready))
                return
        if self._stall.end():
            _log.info("PID list updates resumed")

    async def _unchanged(self, holdings: Sequence[BoundPartition]) -> set[PartitionRef]:
        """The partitions whose lists are up to date. This only reads, so it needs no lock against registrations."""
        abnormal = {*self._failing, *self._truncated}
        usual = [holding for holding in holdings if holding.partition not in abnormal]
        unchanged: set[PartitionRef] = set()
        for first in range(0, len(usual), _GROUP):
            group = usual[first : first + _GROUP]
            with suppress(Exception):  # `_check` then checks each container of the group, and reports the one that fails
                lists = await self._index.recorded_pids_of_each([holding.partition for holding in group])
                expected = {
                    holding: self._processes_of(holding, recorded)
                    for holding, recorded in zip(group, lists, strict=True)
                    if recorded
                }
                answers = await self._processes.have_exactly([(holding.binding, pids) for holding, pids in expected.items()])
                unchanged.update(holding.partition for holding, is_same in zip(expected, answers, strict=True) if is_same)
        return unchanged

    def _processes_of(self, holding: BoundPartition, recorded: tuple[int, ...]) -> tuple[int, ...]:
        """The processes for which the list `recorded` is up to date."""
        written = self._written.get(holding.partition)
        return written.processes if written and written.pids == recorded else recorded

    async def _check(self, holding: BoundPartition) -> NotReady | None:
        """Checks one container. Returns the error if dra-plugin was not ready; None after any other outcome."""
        try:
            async with self._batches.exclusive(holding.binding.runtime_id):
                outcome = await self._record_changes(holding)
        except NotReady as exc:
            self._note_failure(holding, "not ready", exc)
            self._metrics.rereads.labels("unavailable").inc()
            return exc
        except Superseded:
            outcome = "superseded"  # a newer container took over the partition during the check
        except VgpuError as exc:
            outcome = "failed"
            self._note_failure(holding, str(exc), exc)
        except Exception as exc:  # noqa: BLE001 - an error with one container must not stop the check of the others
            outcome = "failed"
            self._note_failure(holding, type(exc).__name__, exc)
        else:
            if self._failing.end(holding.partition):
                _log.info("PID list recorded again", **_facts(holding))
        self._metrics.rereads.labels(outcome).inc()
        return None

    def _note_failure(self, holding: BoundPartition, episode: str, error: Exception) -> None:
        """Logs the failure, unless the last check of this container failed with the same `episode`."""
        if self._failing.begins(holding.partition, episode):
            unforeseen = None if isinstance(error, VgpuError) else error
            _log.warning("PID list not recorded", **_facts(holding), error=str(error), exc_info=unforeseen)

    async def _record_changes(self, holding: BoundPartition) -> str:
        pids = await self._processes.container_pids(holding.binding)
        if not pids:
            return "empty"  # all processes have exited: keep the list as it is
        recorded = await self._index.recorded_pids(holding.partition)
        if pids in (recorded, self._processes_of(holding, recorded)):
            self._truncated.end(holding.partition)
            return "same"
        written = await self._dra.record_pids(holding.partition, runtime_id=holding.binding.runtime_id)
        self._note_length(holding, len(pids))
        self._written[holding.partition] = written
        if not written.has_changed:
            return "same"
        _log.debug("PID list changed", **_facts(holding), processes=len(pids))
        return "changed"

    def _note_length(self, holding: BoundPartition, processes: int) -> None:
        """Counts and logs that the enforcement library cannot read so many PIDs. dra-plugin then chooses which to list."""
        if processes <= self._dra.max_processes:
            self._truncated.end(holding.partition)
            return
        self._metrics.lists_cut.inc()
        if self._truncated.begins(holding.partition, "too many processes"):
            _log.warning(
                "PID list truncated", **_facts(holding), processes=processes, reason="processes that use a GPU are listed first"
            )

    def _note_stall(self, reason: str) -> None:
        if self._stall.begins(reason):
            _log.warning("PID list updates stalled", reason=reason)


def _facts(holding: BoundPartition) -> dict[str, str]:
    binding = holding.binding
    return {
        "container_id": binding.runtime_id,
        "claim_uid": holding.partition.claim_uid,
        "pod_uid": binding.pod.uid,
        "container": binding.container,
    }
