"""The error that closes a whole connection to the runtime."""

from vgpu_state.errors import VgpuError


class ProtocolViolation(VgpuError):
    """Raised when bytes break the protocol. The reader cannot find the next message after that, so the connection must close."""
