"""What depends on the container runtime's name and version. Pure.

If nri-plugin is unavailable between a container's creation and its start, containerd runs it with its limits, and it is validated
later. On CRI-O it exits with 1, unless it has an eager claim and was created without nri-plugin, and so has no start hook. If
another plugin's edit conflicts with ours, the request is free at once on containerd. On CRI-O, the container holds it for two
minutes, or until its next attempt.

If nri-plugin is unavailable at the creation, containerd fails the start, and with it a pod with `restartPolicy: Never`. CRI-O
fails the creation instead, which kubelet retries for every pod.
"""

import re
from dataclasses import dataclass

from vgpu_state.ids import shown

CRI_O = "cri-o"  # Source: CRI-O, internal/nri/nri.go and server/version.go.
HELP = "see docs/operate/troubleshooting.md#a-node-cannot-enforce-limits"

_OLDEST_CRI_O = (1, 36)
_RELEASE = re.compile(r"v?(\d{1,4})\.(\d{1,4})(?!\d)", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class Runtime:
    """The runtime as it describes itself to NRI plugins and to kubelet. Both fields are empty while it is unknown."""

    name: str = ""
    version: str = ""

    @classmethod
    def of_node(cls, text: str) -> Runtime:
        """From `containerRuntimeVersion` in a Node's status, such as cri-o://1.36.3."""
        name, _, version = text.partition("://")
        return cls(name=name, version=version)

    @property
    def ignores_rejected_starts(self) -> bool:
        """Whether it starts a container after an NRI plugin has returned an error for StartContainer."""
        return self.name == CRI_O

    @property
    def fault(self) -> str | None:
        """Why no share can run on this runtime, and what to do. None if shares can."""
        release = _RELEASE.match(self.version)
        if self.name != CRI_O or (release and (int(release[1]), int(release[2])) >= _OLDEST_CRI_O):
            return None
        return (
            f"the container runtime is CRI-O {shown(self.version)}, and only CRI-O 1.36 or newer reports a container's PID, "
            f"which dra-plugin needs to validate its start; upgrade CRI-O, or allocate only whole GPUs and MIG devices; {HELP}"
        )
