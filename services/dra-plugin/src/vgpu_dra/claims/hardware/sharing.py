"""Applies and undoes a claim's time slices and MPS control daemons. All calls block, and are idempotent.

gpu-setup sets the time slices, and restores them with the rest of the claim. The vgpu-mps pod runs the daemons:
`vgpu_state.files.mps_paths` describes the exchange with it.
"""

import fcntl
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path, PurePosixPath

import structlog

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_dra.claims.policy.sharing import NO_GPU_SETUP, NO_MPS, SharingSupport
from vgpu_gpus.owners import Owners
from vgpu_state import durable
from vgpu_state.claims import ClaimRecord
from vgpu_state.errors import NotReady, PreconditionFailed, StorageFailed
from vgpu_state.files import mps_paths
from vgpu_state.ids import ClaimUid
from vgpu_state.objects.sharing import DaemonPlan, encode_plans
from vgpu_state.reader import read_file

_log = structlog.get_logger()

_TIMEOUT_S = 10.0  # the pod polls once a second, and continues for kubelet's retry
_POLL_S = 0.05
_MAX_BYTES = 1 << 16
_NO_POD = "this node's vgpu-mps pod is not running; check `kubectl get pods -A -l app.kubernetes.io/name=vgpu-mps`"
_SEE_LOG = "see the log of this node's vgpu-mps pod"


class SharingSetup:
    """Applies and undoes time slicing and MPS. `setup` and `mps_root` are None on a node without that component."""

    def __init__(self, setup: SetupClient | None, mps_root: Path | None) -> None:
        self._setup = setup
        self._mps = None if mps_root is None else _MpsPod(mps_root)

    def support(self) -> SharingSupport:
        """Returns which sharing strategies this node supports.

        A restarting vgpu-mps pod still counts, so that timing does not decide whether an optional entry is ignored.
        """
        return SharingSupport(
            why_no_time_slicing=NO_GPU_SETUP if self._setup is None else None,
            why_no_mps=NO_MPS if self._mps is None else None if self._mps.has_run() else _NO_POD,
        )

    def set_up(self, record: ClaimRecord, *, is_in_use: bool = False) -> None:
        """Sets the GPUs' time slices, and waits until the MPS control daemons are serving.

        gpu-setup and the vgpu-mps pod maintain what they have set up. So a claim that `is_in_use` waits for neither.

        Raises:
            NotReady: gpu-setup or the vgpu-mps pod is unavailable, or slow.
            PreconditionFailed: a component was removed, a daemon cannot start, or a GPU does not support the time slice.
            StorageFailed: a plan cannot be written.
        """
        uid, sharing = record.claim.uid, record.sharing
        if not is_in_use:
            for gpu, interval in sharing.time_slices:
                if self._setup is None:
                    raise PreconditionFailed(f"it configures TimeSlicing, but {NO_GPU_SETUP}")
                self._setup.set_time_slice(uid, gpu, interval)
        if not sharing.mps:
            return
        if self._mps is None:
            raise PreconditionFailed(f"it configures MPS, but {NO_MPS}")
        plans = {mps_paths.claim_daemon(uid, number): plan for number, plan in enumerate(sharing.mps)}
        if not (is_in_use and all(map(self._mps.is_planned, plans))):
            self._mps.ensure(plans)

    def release(self, uid: ClaimUid) -> None:
        """Stops the claim's daemons, and waits until their GPUs are in the default compute mode. It needs no record.

        Raises:
            NotReady: a GPU may still be in exclusive mode.
            StorageFailed: a plan cannot be removed.
        """
        if self._mps is not None:
            self._mps.release(uid)

    def claims(self) -> frozenset[ClaimUid]:
        """The claims that have daemons to release."""
        return frozenset() if self._mps is None else self._mps.claims()

    def withdraw_orphaned_plans(self, owners: Owners) -> None:
        """Stops the daemons of a device-plugin that was uninstalled, once they have no clients.

        Its plans would otherwise keep the GPUs in exclusive mode until the next reboot.
        """
        if self._mps is None or owners.expects_device_plugin:
            return
        try:
            self._mps.withdraw_resource_plans()
        except StorageFailed as exc:
            _log.warning("MPS daemon plans of device-plugin not withdrawn", error=str(exc))


class _MpsPod:
    def __init__(self, root: Path) -> None:
        self._root = root

    def has_run(self) -> bool:
        return (self._root / mps_paths.CLAIMS_LOCK).exists()

    def is_planned(self, name: str) -> bool:
        return mps_paths.claim_plan(self._root, name).exists()

    def claims(self) -> frozenset[ClaimUid]:
        names = (f"{mps_paths.CLAIMS}/{path.name.lstrip('.')}" for path in (self._root / mps_paths.CLAIMS).glob("*"))
        return frozenset(uid for name in names if (uid := mps_paths.claim_of(name)))

    def ensure(self, plans: dict[str, DaemonPlan]) -> None:
        due_s = time.monotonic() + _TIMEOUT_S
        for name, plan in plans.items():
            self._write_plan(name, encode_plans({name: plan}), due_s)
        for name in plans:
            if not self._wait(self._has_started, name, due_s):
                raise NotReady(f"the MPS control daemon did not start within {_TIMEOUT_S:g} s; {_SEE_LOG}")

    def release(self, uid: ClaimUid) -> None:
        for unfinished in (self._root / mps_paths.CLAIMS).glob(f".{uid}-*"):
            durable.remove_tree(unfinished)
        names = [name for name in mps_paths.claim_daemons(self._root) if mps_paths.claim_of(name) == uid]
        for name in names:
            durable.remove_file(mps_paths.claim_plan(self._root, name))
        due_s = time.monotonic() + _TIMEOUT_S
        for name in names:
            self._wait_for_removal(name, due_s)
            # A pod that starts from now on finds no plan. So without the pod, only its record of exclusive GPUs matters.
            is_running = self._is_running()
            if not self._is_removed(name) and (is_running or mps_paths.record(self._root, name).exists()):
                reason = (self._error(name) or _SEE_LOG) if is_running else _NO_POD
                raise NotReady(f"the MPS control daemon has not released its GPUs: {reason}")

    def withdraw_resource_plans(self) -> None:
        # A missing file means that device-plugin has not started yet, and stops no daemon.
        if (path := mps_paths.plans(self._root)).exists():
            durable.replace_file_unsynced(path, encode_plans({}), mode=0o644)

    def _write_plan(self, name: str, content: bytes, due_s: float) -> None:
        path = mps_paths.claim_plan(self._root, name)
        if read_file(PurePosixPath(path), limit=_MAX_BYTES) == content:
            return
        durable.remove_file(path)  # the plan of a record that was replaced
        if not self._wait_for_removal(name, due_s):
            self._check_running()
            raise NotReady(f"its previous MPS control daemon has not stopped: {self._error(name) or _SEE_LOG}")
        # The pod removes a directory without a plan, so both must appear in one step.
        unfinished = path.parent.with_name(f".{path.parent.name}")
        durable.make_directory(unfinished.parent, mode=0o755)
        durable.make_directory(unfinished, mode=0o755)
        durable.write_new_file(unfinished / path.name, content, mode=0o644)
        durable.rename(unfinished, path.parent)

    def _has_started(self, name: str) -> bool:
        self._check_running()  # first, because a pod that was killed leaves its marker behind
        if mps_paths.marker(self._root, name).exists():
            return True
        if error := self._error(name):
            raise PreconditionFailed(f"the MPS control daemon cannot start: {error}")
        return False

    def _wait_for_removal(self, name: str, due_s: float) -> bool:
        self._wait(lambda name: self._is_removed(name) or not self._is_running(), name, due_s)
        return self._is_removed(name)

    def _is_removed(self, name: str) -> bool:
        return not (self._root / name).exists()

    def _error(self, name: str) -> str:
        path = PurePosixPath(mps_paths.claim_error(self._root, name))
        return (read_file(path, limit=_MAX_BYTES) or b"").decode(errors="replace")

    def _check_running(self) -> None:
        if not self._is_running():
            raise NotReady(f"it configures MPS, but {_NO_POD}")

    def _is_running(self) -> bool:
        path = self._root / mps_paths.CLAIMS_LOCK
        with durable.storage("test the lock", path), suppress(FileNotFoundError), path.open("rb") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False

    def _wait(self, is_done: Callable[[str], bool], name: str, due_s: float) -> bool:
        while not is_done(name):
            if time.monotonic() >= due_s:
                return False
            time.sleep(_POLL_S)
        return True
