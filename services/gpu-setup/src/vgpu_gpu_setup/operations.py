"""gpu-setup's operations and its poll. They block, take one GPU's lock at a time, and finish by writing the status file."""

import threading
import time
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import structlog

from vgpu_gpu_setup.events import EventPublisher, Listener
from vgpu_gpu_setup.instances import GpuInstances
from vgpu_gpu_setup.journal import InstanceEntry, SetupJournal
from vgpu_gpu_setup.publisher import StatusPublisher
from vgpu_gpu_setup.time_slices import TimeSlices
from vgpu_gpus.inventory import MigDevice
from vgpu_gpus.nvml import pci
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.setup.gpu import GpuGone
from vgpu_gpus.setup.sessions import Sessions
from vgpu_gpus.setup.status import GpuStatus
from vgpu_state import durable
from vgpu_state.errors import NotReady, VgpuError
from vgpu_state.ids import ClaimUid, GpuUuid

_log = structlog.get_logger()

_LOCK_S = 10.0  # after this the caller has timed out, and must not occupy a thread behind a GPU that hangs
_WRITE_S = 1.0  # between the writes of a slow poll, whose first readings would otherwise expire before they are published


@dataclass(frozen=True, slots=True, kw_only=True)
class Roots:
    """Where this process sees the driver, /proc and /sys."""

    driver: Path
    proc: Path
    sys: Path = Path("/sys")


class Operations:
    """The operations on all GPUs. Thread-safe. They raise what `SetupClient` documents, and StorageFailed."""

    def __init__(self, roots: Roots, journal: SetupJournal, publisher: StatusPublisher, events: EventPublisher) -> None:
        self._roots = roots
        self._journal = journal
        self._publisher = publisher
        self._events = events
        library = NvmlLibrary(roots.driver)
        self._sessions = Sessions(library, proc_root=roots.proc, sys_root=roots.sys)
        self._listener = Listener(library, events)
        self._time_slices = TimeSlices(journal, roots.driver)
        self._locks: dict[GpuUuid, threading.Lock] = defaultdict(threading.Lock)

    def ensure_instance(self, claim: ClaimUid, gpu: GpuUuid, *, profile_id: int, start: int) -> MigDevice:
        with self._locked(gpu), self._sessions.opened():
            instances = self._instances(gpu)
            try:
                instances.ensure(InstanceEntry(claim=claim, gpu=gpu, profile_id=profile_id, start=start))
            except VgpuError:
                with suppress(VgpuError):  # dra-plugin should stop publishing what is blocked
                    self._publish(gpu, instances.survey().published())
                raise
            status = instances.survey().published()
            self._publish(gpu, status)
        device = next((mig for mig in (status.devices if status else ()) if (mig.owner, mig.start) == (claim, start)), None)
        if device is None:
            reason = "; ".join(status.left_out if status else ()) or "it is not listed"
            raise NotReady(f"NVML does not describe the MIG device at memory slice {start} of GPU {gpu}: {reason}")
        return device

    def set_time_slice(self, claim: ClaimUid, gpu: GpuUuid, interval: str) -> None:
        with self._locked(gpu):
            self._time_slices.set(claim, gpu, interval, driver_load=self._driver_load())

    def release(self, claim: ClaimUid) -> None:
        """Releases the claim on every GPU. A later poll finishes an unavailable GPU, so that pods do not stay Terminating."""
        failures = []
        for gpu in sorted({entry.gpu for entry in self._journal.entries() if entry.claim == claim}):
            try:
                self._release(claim, gpu)
            except GpuGone as exc:
                _log.warning("release deferred until the GPU is back", claim_uid=claim, gpu=gpu, reason=str(exc))
            except VgpuError as exc:
                failures.append(exc)
        if failures:
            raise failures[0]
        with durable.unless_full():  # a later poll writes the file
            self._publisher.flush()

    def claims(self) -> frozenset[ClaimUid]:
        return frozenset(entry.claim for entry in self._journal.entries())

    def idle_gpus(self) -> set[GpuUuid]:
        """Returns the GPUs that are not in MIG mode, and have no claim's settings. Empty after a failed poll."""
        if self._publisher.fault:
            return set()
        return set(self._events.whole_gpus) - {entry.gpu for entry in self._journal.entries()}

    def poll(self, skipped: Collection[str]) -> None:
        """Finishes what earlier operations left, and publishes every GPU. Those in `skipped` keep their last state.

        Raises:
            StorageFailed: the journal or the status file cannot be written.
        """
        began_s = time.monotonic()
        reached: list[GpuUuid] = []
        try:
            with self._sessions.opened():
                reached, failures = self._sessions.gpus(skipped)
                self._listener.follow(frozenset(reached))
                failures += self._poll_each([gpu for gpu in reached if gpu not in skipped])
        except NotReady as exc:
            failures = [str(exc)]
        finally:
            self._sessions.tidy()
        for gpu in {entry.gpu for entry in self._journal.entries()}.difference(reached):
            self._time_slices.note_unreachable(gpu)
        self._journal.flush()
        self._publisher.polled(fault="; ".join(failures), duration_s=time.monotonic() - began_s)

    def _poll_each(self, gpus: list[GpuUuid]) -> list[str]:
        """Polls each GPU, and returns the failure messages."""
        failures = []
        written_s = time.monotonic()
        for gpu in gpus:
            if failure := self._poll(gpu):
                failures.append(failure)
            if time.monotonic() - written_s >= _WRITE_S:
                with durable.unless_full():  # the poll's last write reports it
                    self._publisher.flush()
                written_s = time.monotonic()
        return failures

    def _poll(self, gpu: GpuUuid) -> str:
        """Polls one GPU, and returns why that failed, or "". An instance that cannot be destroyed appears in its status."""
        if not self._locks[gpu].acquire(blocking=False):
            return ""  # an operation is running, and publishes the GPU itself
        try:
            self._note(gpu, self._instances(gpu).clean()[0].published())
            self._time_slices.reconcile(gpu, driver_load=self._driver_load())
        except VgpuError as exc:
            self._time_slices.note_unreachable(gpu)
            return str(exc)
        finally:
            self._locks[gpu].release()
        return ""

    def _release(self, claim: ClaimUid, gpu: GpuUuid) -> None:
        with self._locked(gpu):
            for entry in self._journal.entries():
                if (entry.claim, entry.gpu) == (claim, gpu):
                    self._journal.update(replace(entry, is_released=True))
            self._time_slices.reconcile(gpu, driver_load=self._driver_load())
            if not self._journal.instances(gpu):
                return
            with self._sessions.opened():
                survey, failures = self._instances(gpu).clean()
            with durable.unless_full():
                self._publish(gpu, survey.published())
        if claim in failures:
            raise failures[claim]

    def _publish(self, gpu: GpuUuid, status: GpuStatus | None) -> None:
        self._note(gpu, status)
        self._publisher.flush()

    def _note(self, gpu: GpuUuid, status: GpuStatus | None) -> None:
        self._publisher.note(gpu, status)
        self._events.note_mode(gpu, is_mig=status is not None)

    def _instances(self, gpu: GpuUuid) -> GpuInstances:
        return GpuInstances(self._sessions.gpu(gpu), self._journal)

    def _driver_load(self) -> int | None:
        return pci.driver_load(sys_root=self._roots.sys)

    @contextmanager
    def _locked(self, gpu: GpuUuid) -> Iterator[None]:
        lock = self._locks[gpu]
        if not lock.acquire(timeout=_LOCK_S):
            raise NotReady(f"an earlier operation on GPU {gpu} has not finished within {_LOCK_S:g} s")
        try:
            yield
        finally:
            lock.release()
