"""The objects besides claims that a pod refers to, and that restrict its nodes: its volumes and its PodGroup. Pure."""

from collections.abc import Callable, Iterable
from decimal import Decimal

from vgpu_kube import fields
from vgpu_kube.scheduling.groups import UNREADABLE, Group
from vgpu_kube.scheduling.volumes import Storage, VolumeTopology
from vgpu_webhook.admission import Document
from vgpu_webhook.packing.hints.policy.pods import Waiting

_Key = tuple[str, str]

UNLIMITED = Decimal("Infinity")


class References:
    """The objects that pods refer to, such as their PersistentVolumeClaims and PodGroups, as watches report them.

    `on_node_change` is called with a node whose limits for volumes have changed.

    `changed` has the namespaces and names of the PersistentVolumeClaims and PodGroups that have changed. The caller removes them.
    """

    def __init__(self, on_node_change: Callable[[str], None]) -> None:
        self.changed: set[_Key] = set()
        self._on_node_change = on_node_change
        self._groups: dict[_Key, Group] = {}
        self._claims: dict[_Key, Document] = {}
        self._volumes: dict[str, Document] = {}
        self._drivers: dict[str, Document] = {}
        self._nodes: dict[str, Document] = {}
        self._storage = Storage(volumes=self._volumes, drivers=self._drivers, nodes=self._nodes)

    def note_group(self, key: _Key, _before: Group | None, now: Group | None) -> None:
        _put(self._groups, key, now)
        self.changed.add(key)

    def note_volume_claim(self, key: _Key, _before: Document | None, now: Document | None) -> None:
        _put(self._claims, key, now)
        self.changed.add(key)

    def note_volume(self, key: _Key, before: Document | None, now: Document | None) -> None:
        _put(self._volumes, key[1], now)
        claims = (fields.mapping(volume, "spec", "claimRef") for volume in (before, now) if volume)
        self.changed.update((claim.get("namespace", ""), claim.get("name", "")) for claim in claims)

    def note_csi_driver(self, key: _Key, _before: Document | None, now: Document | None) -> None:
        _put(self._drivers, key[1], now)

    def note_csi_node(self, key: _Key, _before: Document | None, now: Document | None) -> None:
        _put(self._nodes, key[1], now)
        self._on_node_change(key[1])

    def node_filter(self, namespace: str, waiting: Waiting) -> Callable[[Document], bool] | None:
        """Returns a test of whether a node can use the pod's volumes. None if its volumes or its group rule out a hint."""
        if waiting.group and not self._groups.get((namespace, waiting.group), UNREADABLE).is_ordinary:
            return None
        claims = [claim for name in waiting.volume_claims if (claim := self._claims.get((namespace, name)))]
        if len(claims) < len(waiting.volume_claims) or not all(map(self._is_usable, claims)):
            return None
        return VolumeTopology(claims, self._storage).allows

    def attachable(self, node: str, in_use: Iterable[_Key]) -> Decimal:
        """Returns how many volumes the node can attach beside those of these claims, whichever of its CSI drivers they need."""
        limits = {driver: limit for driver, limit in self._storage.limits(node).items() if limit is not None}
        if not limits:
            return UNLIMITED
        attached = {self._storage.attachment(claim) for key in in_use if (claim := self._claims.get(key))}
        return Decimal(min(limit - sum(volume.driver == driver for volume in attached) for driver, limit in limits.items()))

    def _is_usable(self, claim: Document) -> bool:
        """Returns whether the claim is bound, and no other pod can keep this one from using it."""
        volume = self._volumes.get(claim["spec"].get("volumeName", ""), {})
        return (
            fields.mapping(volume, "spec", "claimRef").get("uid") == claim["metadata"]["uid"]
            and "deletionTimestamp" not in claim["metadata"]
            and "ReadWriteOncePod" not in fields.sequence(claim, "spec", "accessModes")
        )


def _put[Name, Value](objects: dict[Name, Value], name: Name, now: Value | None) -> None:
    objects.pop(name, None)
    if now is not None:
        objects[name] = now
