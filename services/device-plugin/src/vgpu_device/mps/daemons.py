"""Writes the plans of the MPS control daemons, and checks that the daemons respond.

The daemons run in a container of their own (`vgpu_mps.app`). They do not notice when device-plugin is restarted.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace
from pathlib import Path

from vgpu_device.mps.plans import plan_daemons
from vgpu_device.resources.values import Resource
from vgpu_gpus.mps import paths
from vgpu_gpus.mps.control_program import PROBE_COMMAND, ControlProgram
from vgpu_gpus.mps.records import read_record
from vgpu_state.durable import replace_file_unsynced, storage
from vgpu_state.errors import NotReady, StorageFailed
from vgpu_state.ids import GpuUuid
from vgpu_state.objects.sharing import DaemonPlan, encode_plans


class MpsDaemons:
    """The control daemons of this node. `root` is the MPS root as this process sees it."""

    def __init__(self, root: Path, program: ControlProgram) -> None:
        self._root = root
        self._program = program
        self._plans: dict[str, DaemonPlan] = {}

    def ensure(self, resources: Iterable[Resource], *, reachable: Collection[GpuUuid] | None = None) -> None:
        """Plans one daemon for each resource that is shared by MPS, and no others. The daemons follow within about a second.

        The daemon of a resource that did not change is left alone. A node that shares nothing by MPS needs no MPS root.
        `reachable` are the node's GPUs that are not lost, by default all.

        Raises:
            StorageFailed: the plans cannot be written.
        """
        self._plans = plan_daemons(resources)
        if reachable is not None:
            self._plans = {name: self._despite_losses(name, plan, reachable) for name, plan in self._plans.items()}
        path, content = paths.plans(self._root), encode_plans(self._plans)
        with storage("read", path):
            before = path.read_bytes() if path.exists() else encode_plans({})
        if content != before:
            replace_file_unsynced(path, content, mode=0o644)

    def fault(self, resource: str) -> str | None:
        """Returns why no container can use this resource now, or None if its daemon has the planned limits and responds.

        Blocks for about 10 ms, and for 5 s if the daemon hangs.
        """
        if not paths.marker(self._root, resource).exists() or read_record(self._root, resource) != self._plans.get(resource):
            return f"the MPS daemon of {resource} is not ready yet; see the log of the `mps` container"
        try:
            self._program.ask(paths.pipes(self._root, resource), PROBE_COMMAND)
        except (NotReady, StorageFailed) as exc:
            return f"the MPS daemon of {resource} is not responding: {exc}"
        return None

    def _despite_losses(self, resource: str, plan: DaemonPlan, reachable: Collection[GpuUuid]) -> DaemonPlan:
        """Removes the lost GPUs from the plan, because a daemon cannot start with one.

        A running daemon keeps them, because a new plan would have to wait for its clients.
        """
        wanted = _restricted(plan, reachable)
        running = read_record(self._root, resource) if paths.marker(self._root, resource).exists() else None
        if running is not None and _restricted(running, reachable) == wanted:
            return running
        return wanted if wanted.gpus else plan


def _restricted(plan: DaemonPlan, gpus: Collection[GpuUuid]) -> DaemonPlan:
    memory_mib = {gpu: mib for gpu, mib in zip(plan.gpus, plan.memory_mib, strict=True) if gpu in gpus}
    return replace(plan, gpus=tuple(memory_mib), memory_mib=tuple(memory_mib.values()))
