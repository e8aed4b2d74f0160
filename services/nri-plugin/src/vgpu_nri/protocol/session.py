"""The states of one connection to the runtime: registered, configured, synchronized, closed. No I/O.

The answer to RegisterPlugin changes no state, because the runtime may call Configure before it sends that answer. It may
send its list of containers, Synchronize, in several parts. They are collected until the last one.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Final

from vgpu_nri.containers import VgpuContainer
from vgpu_state.errors import PreconditionFailed

PLUGIN_NAME: Final = "manager.nvidia.com"
PLUGIN_INDEX: Final = "00"  # exactly two digits, or the runtime rejects the plugin

# The events CREATE, START, STOP and REMOVE_CONTAINER; an event is bit (number - 1). No others, since each costs a call for every
# container. Runtimes before NRI 0.10 close the connection when a bit above 0x07ff is set.
EVENT_MASK: Final = 0x0628


class State(Enum):
    NEW = "new"
    REGISTERED = "registered"
    CONFIGURED = "configured"
    SYNCHRONIZED = "synchronized"
    CLOSED = "closed"


class Input(Enum):
    REGISTER = "RegisterPlugin"
    CONFIGURE = "Configure"
    SYNCHRONIZE_PART = "part of Synchronize"
    SYNCHRONIZE_LAST = "Synchronize"
    HOOK = "a hook"
    CLOSE = "close"


# HOOK is allowed before Synchronize: a container that is created then needs its partition, too.
TRANSITIONS: Final[Mapping[State, Mapping[Input, State]]] = {
    State.NEW: {Input.REGISTER: State.REGISTERED, Input.CLOSE: State.CLOSED},
    State.REGISTERED: {Input.CONFIGURE: State.CONFIGURED, Input.CLOSE: State.CLOSED},
    State.CONFIGURED: {
        Input.SYNCHRONIZE_PART: State.CONFIGURED,
        Input.SYNCHRONIZE_LAST: State.SYNCHRONIZED,
        Input.HOOK: State.CONFIGURED,
        Input.CLOSE: State.CLOSED,
    },
    State.SYNCHRONIZED: {Input.HOOK: State.SYNCHRONIZED, Input.CLOSE: State.CLOSED},
    State.CLOSED: {Input.CLOSE: State.CLOSED},
}


class OutOfOrder(PreconditionFailed):
    """Raised when the runtime makes a call that is not allowed in the current state."""

    def __init__(self, event: Input, state: State) -> None:
        super().__init__(f"{event.value} in state {state.value}")


class Session:
    """One connection to the runtime. Times are CLOCK_BOOTTIME in ns. `id` is the time of its registration."""

    def __init__(self) -> None:
        self.state = State.NEW
        self.id = 0
        self.runtime_name = ""
        self.runtime_version = ""
        self.runtime_awaits_ending = False  # the runtime lists its containers only when none is being stopped
        self.synchronized_since = 0
        self._parts: list[VgpuContainer] = []

    @classmethod
    def resumed(
        cls, *, is_synchronized: bool, session_id: int, runtime_name: str, runtime_version: str, synchronized_since: int
    ) -> Session:
        """Returns a session that another process started. The runtime has already called Configure."""
        session = cls()
        session.state = State.SYNCHRONIZED if is_synchronized else State.CONFIGURED
        session.id = session_id
        session.runtime_name, session.runtime_version = runtime_name, runtime_version
        session.runtime_awaits_ending = True  # other runtimes synchronize at once, or never
        session.synchronized_since = synchronized_since
        return session

    def register(self, *, at_ns: int) -> None:
        self._advance(Input.REGISTER)
        self.id = at_ns

    def configure(self, *, runtime_name: str, runtime_version: str, awaits_ending: bool = False) -> int:
        """Records the runtime's name and version, and returns the mask of events to subscribe to.

        Raises:
            OutOfOrder: Configure is only allowed once, after RegisterPlugin.
        """
        self._advance(Input.CONFIGURE)
        self.runtime_name = runtime_name
        self.runtime_version = runtime_version
        self.runtime_awaits_ending = awaits_ending
        return EVENT_MASK

    def add_part(self, containers: tuple[VgpuContainer, ...]) -> None:
        """Adds a part of the list of containers that is not the last.

        Raises:
            OutOfOrder: Synchronize is only allowed after Configure, until its last part.
        """
        self._advance(Input.SYNCHRONIZE_PART)
        self._parts.extend(containers)

    def finish(self, containers: tuple[VgpuContainer, ...], *, at_ns: int) -> tuple[VgpuContainer, ...]:
        """Takes the last, or only, part of the list of containers, and returns the whole list.

        Raises:
            OutOfOrder: Synchronize is only allowed after Configure, until its last part.
        """
        self._advance(Input.SYNCHRONIZE_LAST)
        whole = (*self._parts, *containers)
        self._parts.clear()
        self.synchronized_since = at_ns
        return whole

    def admit_hook(self) -> None:
        """Checks that the runtime may call a hook now. A hook is a call about one container.

        Raises:
            OutOfOrder: the runtime has not called Configure yet, or the session is closed.
        """
        self._advance(Input.HOOK)

    def close(self) -> None:
        self._advance(Input.CLOSE)

    def _advance(self, event: Input) -> None:
        following = TRANSITIONS[self.state].get(event)
        if following is None:
            raise OutOfOrder(event, self.state)
        self.state = following
