"""An extension: a claim whose share is added to a container of another pod, its target."""

from dataclasses import dataclass
from enum import StrEnum

from vgpu_state import ids
from vgpu_state.ids import ClaimUid, ContainerName, PartitionName
from vgpu_state.objects.refs import PodRef


class ExtensionState(StrEnum):
    """Only an ACTIVE extension counts towards its target's limits. In every state it occupies its share of the GPU."""

    ACTIVE = "active"
    RELEASING = "releasing"  # Unprepare waits for the target's usage to fit
    ORPHANED = "orphaned"  # the target's pod has terminated


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The container that an extension is for. It is always in the extension's namespace."""

    pod: PodRef
    container: ContainerName

    def __str__(self) -> str:
        return f"container {self.container} of pod {self.pod}"

    @property
    def partition(self) -> PartitionName:
        return ids.partition_name(self.pod.uid, self.container)


@dataclass(frozen=True, slots=True, kw_only=True)
class Extension:
    """The part of a claim record that makes it an extension. `home` is the claim that has the target's partition."""

    target: Target
    home: ClaimUid
    state: ExtensionState = ExtensionState.ACTIVE
