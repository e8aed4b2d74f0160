"""Starts, restarts and stops the control daemons according to the plans of device-plugin and dra-plugin."""

import asyncio
import time
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path

import structlog

from vgpu_daemon.backoff import delays_s
from vgpu_daemon.faults import Faults
from vgpu_daemon.waiting import is_set_within
from vgpu_daemon.workers import Workers
from vgpu_gpus.mps import paths
from vgpu_gpus.mps.control_program import ControlProgram
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_mps.claim_daemon import ClaimDaemon
from vgpu_mps.control_daemon import ControlDaemon, recorded_resources
from vgpu_state.durable import storage
from vgpu_state.errors import PreconditionFailed, VgpuError
from vgpu_state.files.mps_paths import claim_daemons, claim_of
from vgpu_state.objects.sharing import DaemonPlan, decode_plans

_log = structlog.get_logger()

POLL_S = 1.0  # a poll reads a few small files, and queries the owner of a lock
_POLLS_PER_HEALTH_CHECK = 10
_BACKOFF_RESET_S = 60.0
_CLIENT_GRACE_S = 10  # the clients' grace period at shutdown; Kubernetes gives a container 30 s


class _Backoff:
    """The backoff of one daemon. The first attempt is due at once. The backoff resets after the daemon has run for a minute."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._delays = delays_s()
        self._due_s = self._started_s = clock()

    def is_due(self) -> bool:
        return self._clock() >= self._due_s

    def begin(self) -> None:
        self._started_s = self._clock()
        self._due_s = self._started_s + next(self._delays)

    def note_healthy(self) -> None:
        """Records that the daemon is healthy now."""
        if self._clock() - self._started_s >= _BACKOFF_RESET_S:
            self._delays = delays_s()


class Supervisor:
    """Supervises all control daemons below `root`. Those of device-plugin's resources have the class `resource_daemon`."""

    def __init__(
        self,
        root: Path,
        program: ControlProgram,
        library: NvmlLibrary,
        *,
        clock: Callable[[], float] = time.monotonic,
        resource_daemon: type[ControlDaemon],
    ) -> None:
        self._resource_daemon = resource_daemon
        self._root = root
        self._program = program
        self._library = library
        self._clock = clock
        self._daemons: dict[str, ControlDaemon] = {}
        self._backoffs: dict[str, _Backoff] = {}
        self._faults: Faults[str] = Faults()
        self._withdrawn: set[str] = set()  # daemons of claims that are being removed
        self._polls = 0

    async def serve(self, stop: asyncio.Event) -> None:
        """Polls the daemons every second until `stop` is set, then stops them. If cancelled, it leaves them running."""
        workers = Workers()
        while not stop.is_set():
            try:
                await workers.run(self.poll)
            except Exception:  # noqa: BLE001 - if this process exited, all clients would terminate
                _log.exception("MPS daemon check failed")
            await is_set_within(stop, POLL_S)
        await workers.run(self.end)

    def poll(self) -> None:
        """Reconciles each daemon with its plan, if an attempt is due. A failure of one daemon does not affect the others."""
        for name in claim_daemons(self._root):
            self._reconcile_claim(name)
        if (plans := self._read_plans()) is not None:
            for resource in sorted(recorded_resources(self._root) - plans.keys()):
                if claim_of(resource) is None:
                    self._attempt(resource, self._daemon(resource).release)
            for resource, plan in plans.items():
                self._reconcile(resource, plan)
        self._polls += 1

    def end(self) -> None:
        """Stops all daemons. Their clients share one grace period, so that every GPU is restored in time."""
        due_s = self._clock() + _CLIENT_GRACE_S
        for resource in sorted(recorded_resources(self._root)):
            try:
                self._daemon(resource).end(clients_have_s=max(round(due_s - self._clock()), 1))
                _log.info("MPS daemon stopped", resource=resource)
            except VgpuError as exc:
                _log.warning("MPS daemon not stopped", resource=resource, reason=str(exc))

    def _reconcile_claim(self, name: str) -> None:
        daemon = self._daemon(name)
        assert isinstance(daemon, ClaimDaemon)
        try:
            plan = daemon.read_plan()
        except VgpuError as exc:
            if self._faults.begins(name, str(exc)):
                _log.warning("MPS daemon plans ignored", resource=name, reason=str(exc))
            return
        if plan is not None:
            self._reconcile(name, plan)
            return
        if name not in self._withdrawn:  # Unprepare must not wait for the backoff of failed starts
            self._withdrawn.add(name)
            self._backoffs[name] = _Backoff(self._clock)
        self._attempt(name, lambda: self._remove(name, daemon))

    def _remove(self, name: str, daemon: ClaimDaemon) -> None:
        daemon.remove()
        del self._daemons[name], self._backoffs[name]
        self._withdrawn.discard(name)
        _log.info("MPS daemon stopped", resource=name)

    def _reconcile(self, resource: str, plan: DaemonPlan) -> None:
        daemon = self._daemon(resource)
        if not daemon.serves(plan):
            self._attempt(resource, lambda: self._ensure(resource, plan))
            return
        self._backoffs[resource].note_healthy()
        if self._polls % _POLLS_PER_HEALTH_CHECK == 0:
            daemon.label()  # a relabel of the host undoes it
            if claim_of(resource) is None:
                daemon.restore_limits(plan)
            else:  # a claim's limits are its tenant's own choice
                daemon.kill_if_unresponsive()

    def _ensure(self, resource: str, plan: DaemonPlan) -> None:
        for other_resource in recorded_resources(self._root) - {resource}:
            if common := set(plan.gpus) & set(self._daemon(other_resource).gpus):
                raise PreconditionFailed(f"GPU {min(common)} of {resource} still belongs to the MPS daemon of {other_resource}")
        self._daemon(resource).ensure(plan)
        _log.info("MPS daemon ready", resource=resource)

    def _attempt(self, resource: str, act: Callable[[], None]) -> None:
        backoff = self._backoffs[resource]
        if not backoff.is_due():
            return
        backoff.begin()
        daemon = self._daemon(resource)
        try:
            with daemon.reporting() if isinstance(daemon, ClaimDaemon) else nullcontext():
                act()
            self._faults.end(resource)
        except VgpuError as exc:
            if self._faults.begins(resource, str(exc)):
                _log.warning("MPS daemon not ready", resource=resource, reason=str(exc))

    def _daemon(self, resource: str) -> ControlDaemon:
        if resource not in self._daemons:
            kind = self._resource_daemon if claim_of(resource) is None else ClaimDaemon
            self._daemons[resource] = kind(resource, root=self._root, program=self._program, library=self._library)
            self._backoffs[resource] = _Backoff(self._clock)
        return self._daemons[resource]

    def _read_plans(self) -> dict[str, DaemonPlan] | None:
        """Returns device-plugin's plans, or None if it has written none since the node booted or they are unreadable."""
        path = paths.plans(self._root)
        try:
            with storage("read", path):
                return decode_plans(path.read_bytes()) if path.exists() else None
        except VgpuError as exc:
            if self._faults.begins("", str(exc)):
                _log.warning("MPS daemon plans ignored", reason=str(exc))
            return None
