"""The pods that have a part of a GPU. Import it from `vgpu_kubectl.model.cluster`."""

from __future__ import annotations

from dataclasses import dataclass


# A large cluster has 40 000 of these. They are not frozen, because they would take five times as long to make.
@dataclass(slots=True, kw_only=True)
class Holder:
    """Pods that have a part of a GPU by one claim. None of them if the claim waits for its pod.

    `memory_bytes` and `cores_percent` are what they may use together, and the other two what they use now, None if that is not
    known. `device` is what they have it by, such as "vgpu-3". `claim` is empty if they have it from a device plugin, as
    `resource`. With time-slicing or MPS they hold `replicas` of the device, and the amounts are those of the whole device.

    The amounts include the claims in `extensions`. On an attached GPU, `claim` is the first of these.
    `memory_peak_bytes` is the sum of the containers' peaks, and `idle_s` the time since the last of them computed.
    `age_s` is the age of usage that was read from the claims' status.
    """

    namespace: str
    claim: str
    pods: tuple[str, ...]
    device: str
    memory_bytes: int
    cores_percent: int
    has_admin_access: bool = False
    memory_used_bytes: int | None = None
    compute_used_percent: int | None = None
    extensions: tuple[str, ...] = ()
    resource: str = ""
    replicas: int = 0
    memory_peak_bytes: int | None = None
    idle_s: int | None = None
    age_s: int | None = None

    @property
    def claims(self) -> frozenset[tuple[str, str]]:
        """The namespace and name of each claim that the amounts include."""
        return frozenset((self.namespace, name) for name in (*self.claim.split(","), *self.extensions))

    @property
    def names(self) -> tuple[str, ...]:
        """The pods with their namespace, or the claim if there is none."""
        return tuple(f"{self.namespace}/{pod}" for pod in self.pods) or (f"{self.namespace}/{self.claim} (claim)",)
