"""The scheduler's filters that depend on other pods: affinity, anti-affinity, spreading, host ports, and volumes in use.

Each rule reads the cluster once. It then answers for any node, as if some of that node's pods were gone. As in kube-scheduler,
pods on other nodes are never assumed to go.

A *planned* pod will get a node by its own preemption. It may be bound before or after the waiting pod, so it counts wherever it
hinders, and nowhere where it helps.

Source: kubernetes, pkg/scheduler/framework/plugins: interpodaffinity, podtopologyspread, nodeports, volumerestrictions and
nodevolumelimits.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence

from vgpu_controller.preemption.policy.inventory import Inventory, Node
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.nodes import is_selected, selects_labels, untolerated
from vgpu_kube.scheduling.volumes import Storage

Uids = frozenset[str]
Rule = Callable[[Node, Uids], bool]
"""Returns whether the pod may run on the node once those of its pods are gone."""

_Domain = tuple[str, str | None]  # a topology key and a node's value of it


class Neighborhood:
    """The pods that have a node, apart from the waiting `pod` itself, and including the `planned` ones."""

    def __init__(self, pod: Pod, planned: Sequence[Pod], inventory: Inventory) -> None:
        self.pod = pod
        self.inventory = inventory
        self._planned = {other.uid: other for other in planned if other.uid != pod.uid}

    def everywhere(self, pods: Iterable[Pod] | None = None) -> Iterator[Pod]:
        """Yields the planned pods, and those of `pods` that have a node. By default, these are all pods."""
        if pods is None:
            pods = self.inventory.pods.values()
        for other in pods:
            if other.node and other.uid != self.pod.uid and other.uid not in self._planned:
                yield other
        yield from self._planned.values()

    def on(self, node: Node, gone: Uids) -> list[Pod]:
        """Returns the pods that remain on the node."""
        return [other for other in self.everywhere(node.pods.values()) if other.node == node.name and other.uid not in gone]

    def domain(self, key: str, other: Pod) -> _Domain:
        """Returns the topology domain in which a pod runs."""
        node = self.inventory.nodes.get(other.node)
        return key, fields.labels(node.document).get(key) if node else None

    def selects(self, term: Document, owner: Pod, pod: Pod) -> bool:
        """Returns whether a term of the owner's affinity or anti-affinity selects the pod."""
        if "namespaceSelector" not in term:
            is_in_scope = pod.namespace in (term.get("namespaces") or (owner.namespace,))
        else:
            labels = fields.labels(self.inventory.namespaces.of().get(pod.namespace, {}))
            is_in_scope = pod.namespace in (term.get("namespaces") or ()) or selects_labels(term["namespaceSelector"], labels)
        return is_in_scope and "labelSelector" in term and selects_labels(term["labelSelector"], pod.labels)


class Affinity:
    """The pod's required affinity. `partners` are the pods that match all of its terms."""

    def __init__(self, terms: Sequence[Document], neighborhood: Neighborhood) -> None:
        def matches(other: Pod) -> bool:
            return all(neighborhood.selects(term, neighborhood.pod, other) for term in terms)

        self.partners = {other.uid: other for other in neighborhood.everywhere() if matches(other)} if terms else {}
        self._keys = {term["topologyKey"] for term in terms}
        self._matches_itself = matches(neighborhood.pod)
        self._by_domain: defaultdict[_Domain, list[Pod]] = defaultdict(list)
        for partner in self.partners.values():
            for key in self._keys:
                self._by_domain[neighborhood.domain(key, partner)].append(partner)

    def allows(self, node: Node, gone: Uids) -> bool:
        """Returns whether each of the node's domains keeps a running partner, or the pod is the first of its own kind."""
        labels = fields.labels(node.document)
        if not self._keys <= labels.keys():
            return False
        nearby = [self._by_domain.get((key, labels[key]), ()) for key in self._keys]
        if self._matches_itself and all(len(partners) == len(self.partners) for partners in nearby):
            return True
        return all(any(_stays(partner) and partner.uid not in gone for partner in partners) for partners in nearby)


def hard_spreading(pod: Document) -> list[Document]:
    """Returns the pod's topology spread constraints that exclude nodes."""
    constraints = fields.sequence(pod, "spec", "topologySpreadConstraints")
    return [constraint for constraint in constraints if constraint["whenUnsatisfiable"] == "DoNotSchedule"]


def conflict_rules(document: Document, neighborhood: Neighborhood, storage: Storage) -> list[Rule]:
    """Returns those rules that apply to the waiting pod, and that other pods can violate by their presence."""
    rules = [
        _anti_affinity(neighborhood),
        _host_ports(neighborhood),
        _exclusive_volumes(neighborhood),
        _volume_limits(neighborhood, storage),
        *(_spreading(constraint, document, neighborhood) for constraint in hard_spreading(document)),
    ]
    return [rule for rule in rules if rule]


def _stays(pod: Pod) -> bool:
    return not pod.is_waiting and pod.deadline_s is None


def _anti_affinity(neighborhood: Neighborhood) -> Rule | None:
    """Covers both the pod's own anti-affinity, and that of other pods."""
    pod, repelled = neighborhood.pod, defaultdict[_Domain, set[str]](set)
    for other in neighborhood.everywhere(None if pod.anti_affinity else neighborhood.inventory.repelling.values()):
        terms = [term for term in pod.anti_affinity if neighborhood.selects(term, pod, other)]
        terms += [term for term in other.anti_affinity if neighborhood.selects(term, other, pod)]
        for term in terms:
            repelled[neighborhood.domain(term["topologyKey"], other)].add(other.uid)

    def allows(node: Node, gone: Uids) -> bool:
        return all(repelled[label] <= gone for label in fields.labels(node.document).items() if label in repelled)

    return allows if repelled else None


def _host_ports(neighborhood: Neighborhood) -> Rule | None:
    pod = neighborhood.pod

    def allows(node: Node, gone: Uids) -> bool:
        return not any(other.host_ports and pod.shares_port_with(other) for other in neighborhood.on(node, gone))

    return allows if pod.host_ports else None


def _exclusive_volumes(neighborhood: Neighborhood) -> Rule | None:
    """Covers the claims with the access mode ReadWriteOncePod, which only one pod of the cluster can use."""
    pod = neighborhood.pod
    claims = neighborhood.inventory.volume_claims_of(pod)
    exclusive = {claim["metadata"]["name"] for claim in claims if "ReadWriteOncePod" in claim["spec"].get("accessModes", ())}
    if not exclusive:
        return None
    others = (other for other in neighborhood.everywhere() if other.namespace == pod.namespace)
    users = {other.uid for other in others if not exclusive.isdisjoint(other.volume_claims)}
    return lambda _node, gone: users <= gone


def _volume_limits(neighborhood: Neighborhood, storage: Storage) -> Rule | None:
    inventory = neighborhood.inventory
    own = set(map(storage.attachment, inventory.volume_claims_of(neighborhood.pod)))

    def allows(node: Node, gone: Uids) -> bool:
        limits = storage.limits(node.name)
        if all(limits.get(attachment.driver) is None for attachment in own):
            return True
        claims = (claim for other in neighborhood.on(node, gone) for claim in inventory.volume_claims_of(other))
        attached = set(map(storage.attachment, claims))
        counts = Counter(attachment.driver for attachment in attached | own)
        return all((limit := limits.get(new.driver)) is None or counts[new.driver] <= limit for new in own - attached)

    return allows if own else None


def _spreading(constraint: Document, document: Document, neighborhood: Neighborhood) -> Rule:
    pod, key, selector = neighborhood.pod, constraint["topologyKey"], _spread_selector(constraint, neighborhood.pod)
    domains = {node.name: fields.labels(node.document)[key] for node in _spread_nodes(constraint, document, neighborhood)}
    members: dict[str, set[str]] = {domain: set() for domain in domains.values()}
    bound = dict.fromkeys(members, 0)
    for other in _spread_pods(selector, neighborhood):
        if other.node in domains:
            members[domains[other.node]].add(other.uid)
            bound[domains[other.node]] += not other.is_waiting
    fewest = min(bound.values()) if len(bound) >= constraint.get("minDomains", 1) else 0
    most = fewest + constraint["maxSkew"] - ("labelSelector" in constraint and selects_labels(selector, pod.labels))

    def allows(node: Node, gone: Uids) -> bool:
        domain = fields.labels(node.document).get(key)
        return domain is not None and len(members.get(domain, set()) - gone) <= most

    return allows


def _spread_pods(selector: Document, neighborhood: Neighborhood) -> Iterator[Pod]:
    """Yields the pods that a spread constraint counts. An empty selector counts none."""
    if not selector:
        return
    for other in neighborhood.everywhere():
        if other.namespace == neighborhood.pod.namespace and other.deadline_s is None and selects_labels(selector, other.labels):
            yield other


def _spread_selector(constraint: Document, pod: Pod) -> Document:
    """Returns the constraint's selector with its `matchLabelKeys`, without empty fields."""
    if "labelSelector" not in constraint:
        return {}
    own = {key: pod.labels[key] for key in constraint.get("matchLabelKeys") or () if key in pod.labels}
    selector = constraint["labelSelector"] | {"matchLabels": fields.mapping(constraint, "labelSelector", "matchLabels") | own}
    return {name: value for name, value in selector.items() if value}


def _spread_nodes(constraint: Document, document: Document, neighborhood: Neighborhood) -> Iterator[Node]:
    """Yields the nodes whose pods and domains the constraint compares."""
    keys = {other["topologyKey"] for other in hard_spreading(document)}
    tolerations = [*fields.sequence(document, "spec", "tolerations"), {"key": holds.KEY, "operator": "Exists"}]
    honors_affinity = constraint.get("nodeAffinityPolicy") != "Ignore"
    honors_taints = constraint.get("nodeTaintsPolicy") == "Honor"
    for node in neighborhood.inventory.nodes.values():
        if not keys <= fields.labels(node.document).keys():
            continue
        if honors_affinity and not is_selected(document["spec"], node.document):
            continue
        if not (honors_taints and untolerated(fields.sequence(node.document, "spec", "taints"), tolerations)):
            yield node
