"""References to claims and pods."""

from dataclasses import dataclass

from vgpu_state.ids import ClaimUid, PodUid


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimRef:
    """Names a ResourceClaim. The uid identifies it; namespace and name are for messages and for the API server."""

    namespace: str
    name: str
    uid: ClaimUid

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name} ({self.uid})"


@dataclass(frozen=True, slots=True, kw_only=True)
class PodRef:
    """Names a pod. The uid identifies it; namespace and name are for messages and for the limits file."""

    uid: PodUid
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"
