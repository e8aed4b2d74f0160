"""Polls the GPUs that have or accept shares for what others have left on them, and reports it. It changes nothing on a GPU."""

import asyncio
import itertools
import time
from collections.abc import Callable, Collection
from datetime import UTC, datetime
from functools import partial

import structlog

from vgpu_daemon.workers import Workers
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.overruns.host_memory import HostMemory
from vgpu_dra.overruns.policy import shares
from vgpu_dra.overruns.policy.foreign_state import ForeignFinding, GpuHistory, Poll
from vgpu_dra.overruns.policy.shares import NodeClaims, NodeLimits, Sample
from vgpu_dra.overruns.sampler import LimitsCache, Sampler, read_claims
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.idle import IdleSchedule
from vgpu_gpus.inventory import Gpu
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid
from vgpu_state.objects import foreign_state

_log = structlog.get_logger()

POLL_S = 1.0  # for the GPUs that cannot wait for the next round
_POLLS_PER_ROUND = 10  # all other GPUs are polled once


class ForeignStateWatch:
    """Polls for foreign state. `schedulable` returns the names of the devices that the scheduler may allocate.

    `read_compute_mode` takes a GPU's UUID, may block for seconds, and raises NotReady. `host_memory` gets each poll.
    """

    def __init__(  # noqa: PLR0913 - all are keyword-only
        self,
        *,
        ledger: Ledger,
        node: NodeFacts,
        sampler: Sampler,
        read_compute_mode: Callable[[str], str],
        schedulable: Callable[[], Collection[str]],
        recorder: Recorder,
        host_memory: HostMemory,
        skips_idle_gpus: bool,
    ) -> None:
        self._schedule = IdleSchedule(self._idle_gpus if skips_idle_gpus else None, clock=time.monotonic)
        self._ledger = ledger
        self._node = node
        self._sampler = sampler
        self._read_compute_mode = read_compute_mode
        self._schedulable = schedulable
        self._recorder = recorder
        self._host_memory = host_memory
        self._workers = Workers()  # its own, so that a slow NVML delays no Prepare
        self._limits = LimitsCache(ledger, node)
        self._seen_claims: NodeClaims | None = None
        self._samples: dict[GpuUuid, Sample] = {}
        self._histories: dict[GpuUuid, GpuHistory] = {}

    def memory_gauge(self) -> dict[tuple[str, str], int]:
        """Returns the foreign memory, by GPU and whether it is harmful."""
        of_memory = (finding for finding in self._findings() if finding.state.memory_bytes)
        return {(finding.state.gpu_uuid, str(finding.is_harmful).lower()): finding.state.memory_bytes for finding in of_memory}

    def pod_memory_gauge(self) -> dict[tuple[str, str], int]:
        """Returns the parts of the foreign memory that pods hold, by GPU and pod UID."""
        states = (finding.state for finding in self._findings())
        return {(state.gpu_uuid, pod.uid): pod.memory_bytes for state in states for pod in state.pods}

    def compute_mode_gauge(self) -> dict[tuple[str, str], int]:
        """Returns 1 for each GPU and its foreign compute mode."""
        states = (finding.state for finding in self._findings())
        return {(state.gpu_uuid, state.compute_mode): 1 for state in states if state.compute_mode}

    async def serve(self) -> None:
        """Polls until cancelled."""
        for tick in itertools.count(1):
            await asyncio.sleep(self._schedule.pause_s(POLL_S))
            if tick % _POLLS_PER_ROUND == 0 or self._schedule.is_full_poll_due or self._schedule.has_skipped_active_gpu:
                await self.poll()
            elif urgent := self._take_urgent() | (self._host_memory.changing_gpus() & self._histories.keys()):
                await self._poll([gpu for gpu in self._watched_gpus() if gpu.uuid in urgent])

    async def poll(self) -> None:
        """Polls all GPUs once, except the idle ones that were polled in this minute."""
        gpus, skipped = self._watched_gpus(), self._schedule.begin_poll()
        self._histories = {gpu.uuid: self._histories.get(gpu.uuid) or GpuHistory() for gpu in gpus}
        await self._poll([gpu for gpu in gpus if gpu.uuid not in skipped])

    def _idle_gpus(self) -> set[GpuUuid]:
        settled = {uuid for uuid, history in self._histories.items() if history.is_settled}
        return settled - self._host_memory.changing_gpus() - shares.shared_gpus(list(self._ledger.records.values()))

    def _take_urgent(self) -> set[GpuUuid]:
        """Returns the GPUs with a finding to confirm, and after a change of the claims all with foreign state.

        So a new pod that fails at once still gets its Event.
        """
        affected = {uuid for uuid, history in self._histories.items() if history.has_foreign_state}
        if affected and (claims := read_claims(self._ledger, self._node)) != self._seen_claims:
            self._seen_claims = claims
            return affected
        return {uuid for uuid in affected if self._histories[uuid].is_suspect}

    def _findings(self) -> list[ForeignFinding]:
        return [finding for history in list(self._histories.values()) for finding in history.findings]

    def _watched_gpus(self) -> list[Gpu]:
        """Omits the GPUs that a claim holds whole: all their memory is its own, and MPS sets their compute mode."""
        try:
            inventory = self._node.inventory()
        except NotReady:
            return []
        if self._ledger.quarantined:  # its devices are unknown
            return []
        records, schedulable = list(self._ledger.records.values()), self._schedulable()
        shared = shares.shared_gpus(records)
        occupied = {result.gpu_uuid for record in records for result in record.results if result.occupies}
        return [
            gpu
            for gpu in inventory.gpus
            if gpu.uuid not in inventory.lost
            and (gpu.uuid in shared or (gpu.vgpu_device in schedulable and gpu.uuid not in occupied))
        ]

    async def _poll(self, gpus: Collection[Gpu]) -> None:
        if not gpus:
            return
        for poll, host_bytes in await self._workers.run(partial(self._measure, gpus)):
            self._host_memory.note_usage(poll.usage.gpu.uuid, host_bytes)
            history = self._histories[poll.usage.gpu.uuid]
            known = {finding.state.kind for finding in history.findings}
            for event in history.take_due(poll, now_s=time.monotonic(), now=datetime.now(UTC)):
                self._recorder.pod(event.pod, event.reason, event.message, event.severity)
            for state in (finding.state for finding in history.findings if finding.state.kind not in known):
                _log.warning("foreign state on a GPU", device=state.gpu_uuid, reason=foreign_state.describe(state))
        self._host_memory.update()

    def _measure(self, gpus: Collection[Gpu]) -> list[tuple[Poll, int]]:
        """Returns each GPU's poll, with the memory of its processes outside pods."""
        readings = []
        for gpu in gpus:
            try:
                self._samples[gpu.uuid] = sample = self._sampler.sample(gpu, trusted=self._samples.get(gpu.uuid))
                readings.append((sample, self._read_compute_mode(gpu.uuid)))
            except NotReady:  # the health check and the overrun check report that
                continue
        limits = self._limits.current()
        return [
            (self._poll_of(sample, limits, compute_mode), self._host_memory.count_bytes(sample.memory, in_pods=sample.containers))
            for sample, compute_mode in readings
        ]

    def _poll_of(self, sample: Sample, limits: NodeLimits, compute_mode: str) -> Poll:
        gpu, usage = sample.gpu, limits.measure(sample)
        by_ratio_bytes = gpu.allocatable_bytes - limits.claims.ratios.published_bytes(gpu)
        return Poll(
            usage=usage,
            memory=sample.memory,
            compute_mode=compute_mode,
            held_back_bytes=max(by_ratio_bytes, self._host_memory.held_bytes(gpu.uuid)),
            outside_bytes_by_pod=shares.outside_bytes_by_pod(sample, usage),
        )
