"""The faults of a node's NVIDIA driver that make all its GPUs unavailable, although the GPUs and running containers work.

Running containers keep the files that they have mounted, so deleting their pods makes matters worse. dra-plugin reports a fault
as the value of the taint gpu-lost, and in its messages. `kubectl vgpu` recognizes a message by its cause, which must not change.
"""

from enum import StrEnum
from string.templatelib import Template

from vgpu_state.objects.messages import Message

PAGE = "docs/operate/gpu-health.md#upgrade-the-nvidia-driver"


class DriverFault(StrEnum):
    """A fault of the driver's files. The value is that of the taint."""

    MISMATCH = "driver-mismatch"
    MISSING = "driver-missing"

    @property
    def cause(self) -> str:
        if self is DriverFault.MISMATCH:
            return "the NVIDIA driver's files no longer match its loaded kernel module"
        return "the NVIDIA driver's files are missing"

    @property
    def remedy(self) -> str:
        reboot = "drain the node, which stops its pods, then reboot and uncordon it"
        repair = reboot if self is DriverFault.MISMATCH else "install the driver"
        return Message(t"unless the driver is being installed or its container is restarting, {repair}: " + Template(PAGE))

    @property
    def description(self) -> str:
        """The cause and its effect."""
        return Message(f"{self.cause}, so no GPU container can start", "running containers work until they restart")

    @property
    def message(self) -> str:
        return Message(self.description, self.remedy)


def find_in_message(message: str) -> DriverFault | None:
    """Returns the fault whose cause the message states."""
    return next((fault for fault in DriverFault if fault.cause in message), None)


def find_by_value(value: object) -> DriverFault | None:
    """Returns the fault with this value of the taint. A lost GPU has none, and a newer version may have others."""
    return next((fault for fault in DriverFault if fault == value), None)
