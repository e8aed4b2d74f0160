"""The Events on the pod of a borrower: a container with a maximum above its share.

dra-plugin writes the messages, and `kubectl vgpu` shows them. Each starts with its container, and ends with the remedy.
"""

from dataclasses import dataclass
from enum import Enum

REASON_UNAVAILABLE = "VgpuBorrowingUnavailable"  # the container is limited to its share
REASON_STOPPED = "VgpuBorrowerStopped"  # after dra-plugin has killed the container

REPEAT_S = 1800.0  # REASON_UNAVAILABLE is repeated at this interval, because Events expire after an hour

PAGE = "docs/use/borrowing.md"


class DemandKind(Enum):
    """How a share has come into use."""

    START = "started to use its share"
    RESIZE = "was resized"
    PREPARE = "was starting"  # its processes do not register, so its share is in use from Prepare on


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareDemand:
    """The reason why a share is in use. `subject` is such as "container main of pod media"."""

    namespace: str
    subject: str
    kind: DemandKind

    def describe(self, *, reader_namespace: str) -> str:
        """Returns it as a clause. A reader in another namespace learns no name."""
        stranger = f"a {'pod' if self.kind is DemandKind.PREPARE else 'container'} in another namespace"
        return f"{self.subject if reader_namespace == self.namespace else stranger} {self.kind.value}"

    def __str__(self) -> str:
        return f"{self.subject} in namespace {self.namespace} {self.kind.value}"


def unavailable_message(container: str, *, cause: str) -> str:
    """Returns the message for REASON_UNAVAILABLE. `cause` continues "because", and has the remedy after a semicolon."""
    return f"{_subject(container)} is limited to its share, because {cause}. See {PAGE}"


def describe_shortage(*, free_bytes: int, needed_bytes: int, trigger: str = "") -> str:
    """Returns the cause of a stop, which continues "because". `trigger` describes the demand that has led to it, if any."""
    free_mib, needed_mib = free_bytes >> 20, needed_bytes >> 20
    figures = f"the GPU had {free_mib} MiB free, and running programs could still allocate {needed_mib} MiB of their shares"
    return f"{trigger}: {figures}" if trigger else figures


def stopped_message(container: str, *, gpu_uuid: str, used_bytes: int, share_bytes: int, cause: str) -> str:
    """Returns the message for REASON_STOPPED."""
    return (
        f"{_subject(container)} was killed while it used {used_bytes >> 20} MiB on GPU {gpu_uuid} with a share of "
        f"{share_bytes >> 20} MiB, because {cause}. Its exit code is 137. A container within its share is never killed: "
        f"request a share that holds its usage, or remove its max-memory. See {PAGE}"
    )


def _subject(container: str) -> str:
    return f"Container {container}" if container else "A container"
