"""The cluster as the scheduler sees it: nodes with their devices, allocated claims and pods. Pure."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from vgpu_kube import fields
from vgpu_kube.budgets import owning_pod
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.scheduling.capacity import Amounts, read_amounts
from vgpu_kube.scheduling.claims import DeviceUse, read_allocations
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kube.scheduling.nodes import REQUIRED
from vgpu_kube.scheduling.resources import pod_requests, reserved_requests
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.installed import converters
from vgpu_kubectl.model.objects.workloads import owner_of, surging_kind
from vgpu_kubectl.model.requests import DeviceClassIndex
from vgpu_state import driver


@dataclass(frozen=True, slots=True, kw_only=True)
class AllocatedClaim:
    """An allocated claim. It is released when all `holders` are deleted: its pods, an extension's target, or else the claim."""

    claim: str
    holders: frozenset[str]
    allocations: tuple[DeviceUse, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """A pod's facts for scheduling. `name` is "namespace/name".

    `workload` is its Deployment or DaemonSet, or empty. `owner` is the workload of any kind that replaces it, as "kind/name".
    """

    name: str
    requests: Amounts
    priority: int
    created: str
    is_terminating: bool
    workload: str
    revision: str
    anti_affinity: Sequence[Document]
    has_extended_claim: bool
    owner: str


@dataclass(eq=False, slots=True, kw_only=True)
class Node:
    """A node with its devices, claims and pods.

    `document` has only its name, labels and spec. The node with the empty name has the devices that belong to no single node.
    """

    name: str
    document: Document
    allocatable: Amounts = field(default_factory=dict)
    capacity: Amounts = field(default_factory=dict)
    devices: Sequence[PoolDevice] = ()
    holdings: list[AllocatedClaim] = field(default_factory=list)
    pods: list[Pod] = field(default_factory=list)


@dataclass(frozen=True, slots=True, kw_only=True)
class Ties:
    """What a snapshot has of a pending pod and its workload.

    `node` has the pod or one of its claims already: the snapshot is newer than they are. `siblings` are the scheduled pods of
    its workload, and `predecessors` are those that it replaces in a rolling update.
    """

    node: str | None = None
    siblings: frozenset[str] = frozenset()
    predecessors: frozenset[str] = frozenset()


@dataclass(frozen=True, kw_only=True)
class Snapshot:
    """The state of the cluster. `hidden` has the resources that the user cannot list. A `converts_` field is None if unknown.

    `find_volumes` returns a pod's PersistentVolumes, or None unless they alone decide where its storage lets it run.
    """

    nodes: Sequence[Node]
    classes: DeviceClassIndex
    hidden: frozenset[str] = frozenset()
    repeats_devices: bool = False
    converts_legacy_names: bool | None = None
    leaks_counters: bool = False
    converts_short_form: bool | None = None
    charges_admin_access: bool = True
    find_unconverted_cause: Callable[[converters.Converter, Document], converters.SkipCause] = field(compare=False)
    find_volumes: Callable[[Document], Sequence[Document] | None] = field(compare=False)

    def advertises(self, resource: str) -> bool:
        """Returns whether a device plugin has healthy devices of this resource on some node."""
        return any(node.allocatable.get(resource) for node in self.nodes)

    def ties_of(self, pod: Document, claims: Sequence[Document]) -> Ties:
        waiting = (full_name(claim) for claim in claims if not fields.allocation(claim))
        nodes = (self._node_of_pod.get(full_name(pod)), *map(self._node_of_claim.get, waiting))
        replicas, revision = self._replicas.get((pod["metadata"].get("namespace", ""), owner_of(pod)), {}), _revision_of(pod)
        return Ties(
            node=next(filter(None, nodes), None),
            siblings=frozenset(replicas),
            predecessors=frozenset(name for name, old in replicas.items() if old.revision != revision and precedes(old, pod)),
        )

    @cached_property
    def _node_of_pod(self) -> Mapping[str, str]:
        return {pod.name: node.name for node in self.nodes for pod in node.pods}

    @cached_property
    def _node_of_claim(self) -> Mapping[str, str]:
        return {holding.claim: node.name for node in self.nodes for holding in node.holdings}

    @cached_property
    def _replicas(self) -> Mapping[tuple[str, str], Mapping[str, Pod]]:
        """The scheduled pods by their namespace and owner, and then by name."""
        replicas: defaultdict[tuple[str, str], dict[str, Pod]] = defaultdict(dict)
        for pod in (pod for node in self.nodes for pod in node.pods if pod.owner):
            replicas[pod.name.partition("/")[0], pod.owner][pod.name] = pod
        return replicas


def read_nodes(
    devices: Mapping[str, Sequence[PoolDevice]], claims: Iterable[Document], nodes: Iterable[Document], pods: Iterable[Document]
) -> list[Node]:
    """Returns the nodes, sorted by name. It keeps no input object, so the lists can be streamed."""
    return join_nodes(devices, map(read_holding, claims), map(read_node, nodes), map(read_bound_pod, pods))


def join_nodes(
    devices: Mapping[str, Sequence[PoolDevice]],
    holdings: Iterable[AllocatedClaim | None],
    nodes: Iterable[Node],
    pods: Iterable[tuple[str, Pod] | None],
) -> list[Node]:
    """Works like `read_nodes` for objects that are parsed already, and leaves them unchanged."""
    by_name = {node.name: replace(node, holdings=[], pods=[]) for node in nodes}
    for name, published in devices.items():
        if name not in by_name:
            by_name[name] = read_node({"metadata": {"name": name}})
        by_name[name].devices = published
    node_of = {device.id: name for name, published in devices.items() for device in published}
    for holding in filter(None, holdings):
        for name in {node_of[allocation.device] for allocation in holding.allocations if allocation.device in node_of}:
            by_name[name].holdings.append(holding)
    for name, pod in filter(None, pods):
        if name in by_name:
            by_name[name].pods.append(pod)
    return [by_name[name] for name in sorted(by_name)]


def read_holding(claim: Document) -> AllocatedClaim | None:
    """Returns the claim if it is allocated."""
    allocations = tuple(read_allocations(claim))
    return AllocatedClaim(claim=full_name(claim), holders=holders_of(claim), allocations=allocations) if allocations else None


def read_bound_pod(pod: Document) -> tuple[str, Pod] | None:
    """Returns the pod with its node, unless it has none or has terminated."""
    node = pod["spec"].get("nodeName")
    return (node, read_pod(pod)) if node and not fields.has_terminated(pod) else None


def full_name(document: Document) -> str:
    metadata = document.get("metadata") or {}
    return f"{metadata.get('namespace')}/{metadata.get('name')}"


def shown_place(device: PoolDevice) -> str:
    """Names a device for a message, such as "node-a, GPU 3"."""
    number = gpu_number(device.id.device) if device.id.driver == driver.NAME else None
    return f"{device.node}, device {device.id.device}" if number is None else f"{device.node}, GPU {number}"


def holders_of(claim: Document) -> frozenset[str]:
    if target := target_of_claim(claim):
        return frozenset((f"{target.pod.namespace}/{target.pod.name}",))
    # A generated claim that is not reserved still ends with its pod, and its own name is in no manifest.
    owner = owning_pod(claim)
    unreserved = (
        {"name": owner["name"], "resource": "pods"} if owner else {"name": claim["metadata"]["name"], "resource": "claim"}
    )
    users = fields.reserved_for(claim) or [unreserved]
    names = [user["name"] if user["resource"] == "pods" else f"{user['name']} ({user['resource']})" for user in users]
    return frozenset(f"{claim['metadata']['namespace']}/{name}" for name in names)


def read_pod(document: Document) -> Pod:
    metadata, spec, owner = document["metadata"], document["spec"], owner_of(document)
    return Pod(
        name=full_name(document),
        requests=reserved_requests(document) if spec.get("nodeName") else pod_requests(document),
        priority=spec.get("priority") or 0,
        created=metadata.get("creationTimestamp") or "",
        is_terminating="deletionTimestamp" in metadata,
        workload=_name_workload(document, owner),
        revision=_revision_of(document),
        anti_affinity=required_terms(spec, "podAntiAffinity"),
        has_extended_claim=bool(fields.extended_claim_status(document)),
        owner=owner,
    )


def workload_of(pod: Document) -> str:
    """Returns the pod's Deployment or DaemonSet, such as "Deployment team/web", or else ""."""
    return _name_workload(pod, owner_of(pod))


def precedes(old: Pod, new: Document) -> bool:
    """Returns whether the pod `new` replaces `old` in a rolling update."""
    is_updated = bool(old.workload) and old.workload == workload_of(new) and old.revision != _revision_of(new)
    return is_updated and old.created <= (new["metadata"].get("creationTimestamp") or "")


def _name_workload(pod: Document, owner: str) -> str:
    kind = surging_kind(owner)
    return f"{kind} {pod['metadata']['namespace']}/{owner.partition('/')[2]}" if kind else ""


def _revision_of(pod: Document) -> str:
    labels = fields.labels(pod)
    return labels.get("pod-template-hash") or labels.get("controller-revision-hash", "")


def required_terms(spec: Document, affinity: str) -> Sequence[Document]:
    return fields.sequence(spec, "affinity", affinity, REQUIRED)


def read_node(document: Document) -> Node:
    """Returns the node without its devices, claims and pods."""
    metadata, status = document["metadata"], document.get("status") or {}
    return Node(
        name=metadata["name"],
        document={"metadata": {"name": metadata["name"], "labels": metadata.get("labels")}, "spec": document.get("spec")},
        allocatable=read_amounts(status.get("allocatable")),
        capacity=read_amounts(status.get("capacity")),
    )
