"""A control daemon as the MPS pod runs it: with few privileges, and so that its clients' files cannot redirect it."""

from vgpu_mps import injection, privileges, shared_memory
from vgpu_mps.control_daemon import ControlDaemon
from vgpu_state.objects.sharing import DaemonPlan


class ConfinedDaemon(ControlDaemon):
    """A control daemon with its own mount namespace and few capabilities. Starting it requires a privileged container."""

    def start(self, plan: DaemonPlan) -> None:
        def start_restricted() -> None:
            privileges.restrict_thread(privileges.MULTI_USER if plan.is_multi_user else privileges.SINGLE_USER)
            ControlDaemon.start(self, plan)

        injection.ensure_blocked(self.shared_memory)
        shared_memory.run_confined(start_restricted, pipes=self.pipes, shared=self.shared_memory)
