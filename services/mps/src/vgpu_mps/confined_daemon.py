"""A control daemon as the MPS pod runs it: in a mount namespace in which its clients' files cannot redirect it."""

from __future__ import annotations

from functools import partial

from vgpu_mps import shared_memory
from vgpu_mps.control_daemon import ControlDaemon
from vgpu_state.objects.sharing import DaemonPlan


class ConfinedDaemon(ControlDaemon):
    """Requires CAP_SYS_ADMIN."""

    def start(self, plan: DaemonPlan) -> None:
        shared_memory.run_confined(partial(super().start, plan), pipes=self.pipes, shared=self.shared_memory)
