"""On which nodes a pod's PersistentVolumeClaims can be used, and which CSI driver attaches them. Pure.

The `keep_*` functions reduce the objects for a cache. The rules accept both reduced and complete objects.

Source: kubernetes, pkg/scheduler/framework/plugins: volumebinding, volumezone and nodevolumelimits.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import Decimal
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.capacity import ZERO, amount
from vgpu_kube.scheduling.nodes import selects_labels, selects_node
from vgpu_state.errors import MalformedInput

_SELECTED_NODE = "volume.kubernetes.io/selected-node"
_NO_PROVISIONER = "kubernetes.io/no-provisioner"
# A volume's zone labels, each with the label that a node may have instead.
_ZONE_LABELS = {
    f"{prefix}/{level}": f"topology.kubernetes.io/{level}"
    for prefix in ("topology.kubernetes.io", "failure-domain.beta.kubernetes.io")
    for level in ("zone", "region")
}
# The in-tree disks that a CSI driver has taken over: the volume's field, the provisioner, and that driver.
_MIGRATED = (
    ("awsElasticBlockStore", "kubernetes.io/aws-ebs", "ebs.csi.aws.com"),
    ("azureDisk", "kubernetes.io/azure-disk", "disk.csi.azure.com"),
    ("cinder", "kubernetes.io/cinder", "cinder.csi.openstack.org"),
    ("gcePersistentDisk", "kubernetes.io/gce-pd", "pd.csi.storage.gke.io"),
    ("portworxVolume", "kubernetes.io/portworx-volume", "pxd.portworx.com"),
)
_MATCHED = ("storageClassName", "volumeMode", "volumeAttributesClassName")  # equal in a claim and its volume

_Label = tuple[str, str]


class Attachment(NamedTuple):
    """A volume as it counts towards a node's limit for a CSI driver. Claims with the same `volume` count once."""

    driver: str
    volume: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Storage:
    """The cluster's PersistentVolumes, StorageClasses, CSIDrivers and CSINodes by name, and its CSIStorageCapacities."""

    volumes: Mapping[str, Document] = field(default_factory=dict)
    classes: Mapping[str, Document] = field(default_factory=dict)
    drivers: Mapping[str, Document] = field(default_factory=dict)
    nodes: Mapping[str, Document] = field(default_factory=dict)
    capacities: Sequence[Document] = ()

    def attachment(self, claim: Document) -> Attachment:
        """Returns the claim's volume, or the one that it will get. The driver is "" if none attaches it."""
        if volume := self.volumes.get(claim["spec"].get("volumeName", "")):
            return Attachment(_driver_of(volume), volume["metadata"]["name"])
        provisioner = self.classes.get(claim["spec"].get("storageClassName", ""), {}).get("provisioner", "")
        driver = next((migrated for _, in_tree, migrated in _MIGRATED if in_tree == provisioner), provisioner)
        return Attachment(driver, "{namespace}/{name}".format(**claim["metadata"]))

    def limits(self, node: str) -> dict[str, int | None]:
        """Returns how many volumes each CSI driver of the node can attach. None means any number."""
        drivers = fields.sequence(self.nodes.get(node, {}), "spec", "drivers")
        return {driver["name"]: fields.mapping(driver, "allocatable").get("count") for driver in drivers}


class VolumeTopology:
    """The nodes on which all of a pod's claims can be used, whatever else runs there."""

    def __init__(self, claims: Sequence[Document], storage: Storage) -> None:
        self._storage = storage
        self._bound = [storage.volumes.get(name) for claim in claims if (name := claim["spec"].get("volumeName"))]
        unbound = sorted((claim for claim in claims if not claim["spec"].get("volumeName")), key=_requested)
        self._unbound = [(claim, _ByNodeLabel(_matching_volumes(claim, storage), _label_of_volume)) for claim in unbound]
        self._capacities = _ByNodeLabel(storage.capacities if unbound else (), _label_of_capacity)
        drivers = {storage.attachment(claim).driver for claim in claims}
        self._required_drivers = {name for name in drivers if self._driver(name).get("preventPodSchedulingIfMissing")}

    def allows(self, node: Document) -> bool:
        """Returns whether each claim has its volume on the node, or can get one there."""
        if self._required_drivers and not self._required_drivers <= self._storage.limits(node["metadata"]["name"]).keys():
            return False
        return all(volume and is_accessible(volume, node) for volume in self._bound) and self._can_bind(node)

    def _can_bind(self, node: Document) -> bool:
        """Gives each unbound claim, from the smallest, the smallest existing volume that is left, or else a new one."""
        taken: set[str] = set()
        for claim, volumes in self._unbound:
            names = (
                volume["metadata"]["name"] for volume in sorted(volumes.near(node), key=_size) if is_accessible(volume, node)
            )
            if name := next((name for name in names if name not in taken), None):
                taken.add(name)
            elif not self._can_provision(claim, node):
                return False
        return True

    def _can_provision(self, claim: Document, node: Document) -> bool:
        name, labels = claim["spec"].get("storageClassName", ""), fields.labels(node)
        storage_class = self._storage.classes.get(name, {})
        if storage_class.get("volumeBindingMode") != "WaitForFirstConsumer" or storage_class["provisioner"] == _NO_PROVISIONER:
            return False
        if fields.annotations(claim).get(_SELECTED_NODE) not in (None, node["metadata"]["name"]):
            return False
        if not _is_in_topologies(storage_class.get("allowedTopologies") or (), labels):
            return False
        return not self._driver(storage_class["provisioner"]).get("storageCapacity") or any(
            capacity["storageClassName"] == name and _has_capacity(capacity, _requested(claim), labels)
            for capacity in self._capacities.near(node)
        )

    def _driver(self, name: str) -> Document:
        return fields.mapping(self._storage.drivers.get(name, {}), "spec")


def claim_names(pod: Document) -> tuple[str, ...]:
    """Returns the names of the pod's PersistentVolumeClaims, including those of its ephemeral volumes."""
    return tuple(
        f"{pod['metadata']['name']}-{volume['name']}" if "ephemeral" in volume else volume["persistentVolumeClaim"]["claimName"]
        for volume in fields.sequence(pod, "spec", "volumes")
        if "ephemeral" in volume or "persistentVolumeClaim" in volume
    )


def required_terms(claim: Document, storage: Storage) -> list[list[Document]]:
    """Returns the alternative `matchExpressions` by which a node that does not exist yet can use the claim. [] allows no node."""
    if "deletionTimestamp" in claim["metadata"]:
        return []
    if name := claim["spec"].get("volumeName"):
        return _terms_of(storage.volumes[name]) if name in storage.volumes else []
    storage_class = storage.classes.get(claim["spec"].get("storageClassName", ""), {})
    if storage_class.get("volumeBindingMode") != "WaitForFirstConsumer" or _SELECTED_NODE in fields.annotations(claim):
        return []
    if storage_class["provisioner"] == _NO_PROVISIONER:
        return [term for volume in _matching_volumes(claim, storage) for term in _terms_of(volume)]
    topologies = (term.get("matchLabelExpressions") or () for term in storage_class.get("allowedTopologies") or [{}])
    return [[{**rule, "operator": "In"} for rule in rules] for rules in topologies]


def is_accessible(volume: Document, node: Document) -> bool:
    """Returns whether a PersistentVolume's node affinity and zone labels allow the node. A node without a zone is in all."""
    if not selects_node(fields.mapping(volume, "spec", "nodeAffinity", "required"), node):
        return False
    labels = fields.labels(node)
    return _ZONE_LABELS.keys().isdisjoint(labels) or all(
        labels.get(key, labels.get(_ZONE_LABELS[key])) in zones.split("__")
        for key, zones in fields.labels(volume).items()
        if key in _ZONE_LABELS
    )


def keep_volume_claim(claim: Document) -> Document:
    """Reduces a PersistentVolumeClaim."""
    selected = _pick(fields.annotations(claim), _SELECTED_NODE)
    return {
        "metadata": _pick(claim["metadata"], "namespace", "name", "uid", "deletionTimestamp") | {"annotations": selected},
        "spec": _pick(claim["spec"], "volumeName", "accessModes", "resources", "selector", *_MATCHED),
    }


def keep_volume(volume: Document) -> Document:
    """Returns the fields of a PersistentVolume that decide where its pod can run, such as its node affinity."""
    spec = _pick(volume["spec"], "nodeAffinity", "accessModes", "capacity", *_MATCHED)
    claim = _pick(fields.mapping(volume, "spec", "claimRef"), "namespace", "name", "uid")
    return {
        "metadata": _pick(volume["metadata"], "name", "labels", "deletionTimestamp"),
        "spec": spec | {"claimRef": claim, "csi": {"driver": _driver_of(volume)}},
        "status": _pick(fields.status(volume), "phase"),
    }


def keep_storage_object(document: Document) -> Document:
    """Reduces a StorageClass, CSIDriver, CSINode or CSIStorageCapacity."""
    return {name: value for name, value in document.items() if name not in ("apiVersion", "kind", "metadata", "parameters")}


class _ByNodeLabel:
    """Objects by a label that their nodes must have, if there is one. Local storage has some objects for every node."""

    def __init__(self, documents: Iterable[Document], label_of: Callable[[Document], _Label | None]) -> None:
        self._index: defaultdict[_Label | None, list[Document]] = defaultdict(list)
        for document in documents:
            self._index[label_of(document)].append(document)

    def near(self, node: Document) -> list[Document]:
        """Returns the objects that may select the node."""
        return [document for label in (None, *fields.labels(node).items()) for document in self._index.get(label, ())]


def _terms_of(volume: Document) -> list[list[Document]]:
    """Returns a volume's node affinity with its zone labels. A term with `matchFields` names a node that exists."""
    zones = [
        {"key": _ZONE_LABELS[key], "operator": "In", "values": names.split("__")}
        for key, names in fields.labels(volume).items()
        if key in _ZONE_LABELS
    ]
    terms = fields.sequence(volume, "spec", "nodeAffinity", "required", "nodeSelectorTerms") or [{}]
    return [[*(term.get("matchExpressions") or ()), *zones] for term in terms if not term.get("matchFields")]


def _label_of_volume(volume: Document) -> _Label | None:
    match fields.sequence(volume, "spec", "nodeAffinity", "required", "nodeSelectorTerms"):
        case [{"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}]:
            return key, value
    return None


def _label_of_capacity(capacity: Document) -> _Label | None:
    return next(iter(fields.mapping(capacity, "nodeTopology", "matchLabels").items()), None)


def _driver_of(volume: Document) -> str:
    migrated = (driver for source, _, driver in _MIGRATED if source in volume["spec"])
    return str(fields.mapping(volume, "spec", "csi").get("driver") or next(migrated, ""))


def _matching_volumes(claim: Document, storage: Storage) -> list[Document]:
    """Returns the existing volumes to which the scheduler can bind the claim."""
    spec = claim["spec"]
    is_delayed = storage.classes.get(spec.get("storageClassName", ""), {}).get("volumeBindingMode") == "WaitForFirstConsumer"
    if not is_delayed or _SELECTED_NODE in fields.annotations(claim):
        return []
    suitable = [volume for volume in storage.volumes.values() if _is_free_for(volume, claim) and _suits(volume, claim)]
    reserved = [volume for volume in suitable if volume["spec"].get("claimRef")]
    return reserved or suitable


def _is_free_for(volume: Document, claim: Document) -> bool:
    if reference := volume["spec"].get("claimRef"):
        return all(reference[key] == claim["metadata"].get(key) for key in ("namespace", "name", "uid") if reference.get(key))
    is_selected = selects_labels(fields.mapping(claim, "spec", "selector"), fields.labels(volume))
    return is_selected and fields.status(volume).get("phase") == "Available"


def _suits(volume: Document, claim: Document) -> bool:
    return (
        "deletionTimestamp" not in volume["metadata"]
        and all(volume["spec"].get(name, "") == claim["spec"].get(name, "") for name in _MATCHED)
        and set(fields.sequence(claim, "spec", "accessModes")) <= set(fields.sequence(volume, "spec", "accessModes"))
        and _size(volume) >= _requested(claim)
    )


def _is_in_topologies(terms: Sequence[Document], labels: Mapping[str, str]) -> bool:
    alternatives = (term.get("matchLabelExpressions") or () for term in terms)
    return not terms or any(rules and all(labels.get(rule["key"]) in rule["values"] for rule in rules) for rules in alternatives)


def _has_capacity(capacity: Document, requested_bytes: Decimal, labels: Mapping[str, str]) -> bool:
    largest = capacity.get("maximumVolumeSize") or capacity.get("capacity")
    return "nodeTopology" in capacity and selects_labels(capacity["nodeTopology"], labels) and _bytes(largest) >= requested_bytes


def _requested(claim: Document) -> Decimal:
    return _bytes(fields.mapping(claim, "spec", "resources", "requests").get("storage"))


def _size(volume: Document) -> Decimal:
    return _bytes(fields.mapping(volume, "spec", "capacity").get("storage"))


def _bytes(quantity: str | None) -> Decimal:
    with suppress(MalformedInput):
        return amount(quantity) if quantity else ZERO
    return Decimal("Infinity")  # the API server accepts longer numbers than we do


def _pick(document: Document, *names: str) -> dict[str, object]:
    return {name: document[name] for name in names if name in document}
