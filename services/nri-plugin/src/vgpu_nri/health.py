"""Decides what /readyz and /livez answer: whether there is a session with the runtime, and whether a restart may help."""

from collections.abc import Callable
from enum import Enum
from pathlib import Path

# Longer than a runtime needs to restart or to be upgraded. After that a restart of this process may help.
NO_SESSION_S = 120.0


class Phase(Enum):
    STARTING = "starting"
    STANDBY = "another instance holds the plugin lock"
    UNREACHABLE = "the runtime cannot be reached"
    CONNECTED = "connected, not synchronized yet"
    HELD_UP = (
        "waiting for NRI synchronization: the runtime starts no containers until its running calls have ended; it is "
        "stopping Terminating pods (kubectl get pods -A -o wide), or is slow because the node is short of CPU or disk bandwidth"
    )
    SYNCHRONIZED = "synchronized"
    FOREIGN = "another container runtime has taken the NRI socket"
    CLOSED = "the session ended"
    PAUSED = "nri-plugin has paused reconnecting to the runtime"


class Health:
    """Derives the probe results from the state of the connection. A result is None if healthy, and otherwise the reason.

    /livez fails when the runtime can be reached but there is no session for two minutes, so that kubelet restarts this process.
    If one restart did not help, a second one would not either. So the file `episode` records the restart until there is a
    session again. `clock` is in seconds.
    """

    def __init__(self, *, clock: Callable[[], float], episode: Path) -> None:
        self._clock = clock
        self._episode = episode
        self._was_restarted = False
        self._phase = Phase.STARTING
        self._detail = ""
        self._reachable_since: float | None = None
        self._find_standby_fault: Callable[[], str | None] = lambda: None

    @property
    def phase(self) -> Phase:
        return self._phase

    def standby(self, find_fault: Callable[[], str | None]) -> None:
        """Records that another instance is active. `find_fault` returns why this one could not replace it, or None."""
        self._enter(Phase.STANDBY, "")
        self._find_standby_fault = find_fault

    def unreachable(self, detail: str) -> None:
        self._enter(Phase.UNREACHABLE, detail)
        self._reachable_since = None

    def connected(self) -> None:
        if self._phase is not Phase.FOREIGN:  # That reason holds until the new connection disproves it.
            self._enter(Phase.CONNECTED, "")
            self._note_reachable()

    def foreign(self, detail: str) -> None:
        """Records that the runtime on the socket is not the node's. A restart of this process would not help."""
        self._enter(Phase.FOREIGN, detail)
        self._reachable_since = None

    def held_up(self) -> None:
        """Records that the runtime is waiting for its running calls. A restart of this process would not help."""
        self._enter(Phase.HELD_UP, "")
        self._reachable_since = None

    def synchronized(self) -> None:
        self._enter(Phase.SYNCHRONIZED, "")
        self._reachable_since = None
        self._was_restarted = False
        self._episode.unlink(missing_ok=True)

    def paused(self, detail: str) -> None:
        """Records that this process has paused reconnecting on purpose. A restart would not help."""
        self._enter(Phase.PAUSED, detail)
        self._reachable_since = None

    def closed(self, detail: str) -> None:
        """Records the end of a session. The time without one counts from now, or from an earlier unsuccessful connection."""
        self._enter(Phase.CLOSED, detail)
        self._note_reachable()

    def live(self) -> str | None:
        if self._reachable_since is None or self._was_restarted:
            return None
        without_s = self._clock() - self._reachable_since
        if without_s < NO_SESSION_S:
            return None
        self._episode.touch()
        return f"the runtime can be reached, but there has been no session for {without_s:.0f} s: {self._message()}"

    def ready(self) -> str | None:
        if self._phase is Phase.STANDBY:
            return self._find_standby_fault()
        return None if self._phase is Phase.SYNCHRONIZED else self._message()

    def _note_reachable(self) -> None:
        if self._reachable_since is None:
            self._reachable_since = self._clock()
            self._was_restarted = self._episode.exists()

    def _enter(self, phase: Phase, detail: str) -> None:
        self._phase = phase
        self._detail = detail

    def _message(self) -> str:
        return f"{self._phase.value}: {self._detail}" if self._detail else self._phase.value
