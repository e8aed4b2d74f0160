"""How many registration calls registry holds, for how long, and how often it revalidates them."""

from vgpu_state.errors import VgpuError

HOLD_S = 12.0  # the deadline of the library's client
# Reserved before the client's deadline, so that the response with its reason reaches the client in time.
RESPONSE_MARGIN_S = 0.3
# A call that waits only for borrowed memory is accepted this long before the end of its hold. Its process can then still run, and
# a late response would terminate it.
MEMORY_MARGIN_S = 1.7
FIRST_POLL_S = 0.04
LONGEST_POLL_S = 0.25
MAX_CONCURRENT_READS = 8  # calls of one container, or of one process, that may use the threads for /proc at the same time
MAX_WAITING = 1024  # held calls of one container; each process makes one call, and the library reads at most 1000 PIDs


class QueueFull(VgpuError):
    """Raised when a container, or a process, already has the most calls that registry holds for it."""
