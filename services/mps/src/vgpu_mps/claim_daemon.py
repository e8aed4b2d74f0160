"""The control daemon of a ResourceClaim, which dra-plugin plans. `vgpu_state.files.mps_paths` describes the exchange.

Its pipe directory and shared memory are file systems of their own. Other tenants cannot see them, the claim's containers cannot
fill the node's /run, and an unmount discards whatever they left there.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath

from vgpu_mps import shared_memory
from vgpu_mps.confined_daemon import ConfinedDaemon
from vgpu_state import durable, jsonshape
from vgpu_state.errors import VgpuError
from vgpu_state.files import mps_paths
from vgpu_state.objects.sharing import DaemonPlan, decode_plans
from vgpu_state.reader import read_file

_MAX_PLAN_BYTES = 1 << 16
_PIPE_OPTIONS = "size=1m,nr_inodes=1024,mode=755"


class ClaimDaemon(ConfinedDaemon):
    """A claim's control daemon. It writes each failure to a file, so that dra-plugin can return the reason to kubelet."""

    def read_plan(self) -> DaemonPlan | None:
        """Returns the plan, or None if dra-plugin has withdrawn it.

        Raises:
            VgpuError: the plan cannot be read.
        """
        raw = read_file(mps_paths.claim_plan(PurePosixPath(self.root), self.resource), limit=_MAX_PLAN_BYTES)
        if raw is None:
            return None
        if (plan := decode_plans(raw).get(self.resource)) is None:
            raise jsonshape.FieldError(self.resource, "is missing")
        return plan

    def remove(self) -> None:
        """Stops the daemon and any remaining client, restores the compute mode, and removes the directory last.

        Raises:
            NotReady: the compute mode cannot be restored.
            StorageFailed: the directory cannot be removed.
        """
        self.end(clients_have_s=1)
        for directory in (self.pipes, self.shared_memory):
            shared_memory.unmount(directory)
        durable.remove_tree(self.root / self.resource)

    @contextmanager
    def reporting(self) -> Iterator[None]:
        """Wraps one attempt to start or remove the daemon, and writes its error to the claim's error file."""
        error = mps_paths.claim_error(self.root, self.resource)
        durable.remove_file(error)
        try:
            yield
        except VgpuError as exc:
            durable.replace_file_unsynced(error, str(exc).encode(errors="replace"), mode=0o644)
            raise

    @property
    def shared_memory(self) -> Path:
        return mps_paths.claim_shared_memory(self.root, self.resource)

    def make_directories(self) -> None:
        shared_memory.ensure_tmpfs(self.pipes, options=_PIPE_OPTIONS)
        shared_memory.ensure_tmpfs(self.shared_memory)
        super().make_directories()
