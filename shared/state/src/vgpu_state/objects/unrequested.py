"""What dra-plugin decides, reports and advises about a container that names GPUs without a request."""

import re
from enum import Enum, auto
from typing import Final

REASON_NONE: Final = "VgpuGpuNotRequested"  # the container gets no GPU
REASON_KEPT: Final = "VgpuGpuWithoutRequest"  # an instance of the container has GPUs

# deploy/kustomize/base/unclaimed-gpus-warning.yaml has the same advice.
AGENT_PATH: Final = "/var/lib/kubelet/pod-resources"
MONITORING_ADVICE: Final = (
    f"to monitor the GPUs, mount the hostPath {AGENT_PATH} into it, because a share sees only its own usage"
)
PAGE: Final = "docs/operate/security.md#gpus-without-a-claim"

_SHOWN_ID_CHARACTERS = 13  # as crictl shows it
_SUBJECT = re.compile(r"container (\S+)(?: \(ID (\w+)\))?")


class Verdict(Enum):
    """Whether a container may have the GPUs that it names. They are `KEPT` if it may not, but runs with them."""

    ALLOWED = auto()
    DENIED = auto()
    KEPT = auto()


def name_instance(container: str, runtime_id: str) -> str:
    """Returns the beginning of a message about one instance of a container."""
    return f"container {container} (ID {runtime_id[:_SHOWN_ID_CHARACTERS]})"


def parse_subject(message: str) -> tuple[str, str]:
    """Returns the container that a message is about, and the beginning of its instance's ID. Each is "" if it is not named."""
    subject = _SUBJECT.match(message)
    return (subject[1], subject[2] or "") if subject else ("", "")
