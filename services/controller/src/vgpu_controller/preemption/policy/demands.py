"""What a waiting pod requests of our devices, and whether its namespace's GPU budget allows that."""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from vgpu_controller.preemption.policy.inventory import KINDS, Inventory
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_kube import budgets, fields
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind, selectors_of
from vgpu_kube.requests.sizes import Catalog
from vgpu_kube.requests.topology import as_written
from vgpu_kube.scheduling import claims as allocator_claims
from vgpu_kube.scheduling.claims import Request
from vgpu_kube.scheduling.extended import extended_claim
from vgpu_kube.scheduling.schedulers import is_kube_scheduler
from vgpu_state.errors import MalformedInput

_INLINE_DISKS = ("awsElasticBlockStore", "azureDisk", "cinder", "gcePersistentDisk", "iscsi", "portworxVolume", "rbd")


@dataclass(frozen=True, slots=True, kw_only=True)
class Demand:
    """A waiting pod with its unallocated claims. `specs` has them by name, and the one for `extended` resources by the pod's UID.

    `obstacle` says why no pod can be preempted for it, or is empty. Unless it `may_preempt`, it can only get room that is held.
    """

    pod: Pod
    document: Document
    specs: Mapping[str, Document]
    claims: Sequence[allocator_claims.Claim]
    extended: frozenset[str]
    obstacle: str
    may_preempt: bool = True

    @property
    def requests(self) -> list[Request]:
        """All alternatives of all its requests."""
        return [request for claim in self.claims for alternatives in claim for request in alternatives]

    @property
    def unknown_volume(self) -> str:
        """Describes a volume whose conflicts and limits the controller does not evaluate, or is empty."""
        kinds = {kind for volume in self.document["spec"]["volumes"] for kind in volume}.intersection(_INLINE_DISKS)
        return f"an inline {min(kinds)} volume" if kinds else ""

    @property
    def shape(self) -> str:
        """A text that is equal for pods that get the same decision, such as replicas."""
        pod = self.pod
        facts = (pod.namespace, pod.priority, pod.labels, pod.message, self.obstacle)
        needs = (pod.requests, pod.host_ports, pod.host_ips, pod.volume_claims, sorted(pod.required_features))
        was_gated = budgets.read_unscheduled_pod(self.document).was_gated
        return json.dumps([facts, needs, was_gated, self.document["spec"], list(self.specs.values())], default=str)


def demand_of(pod: Pod, inventory: Inventory) -> Demand | None:
    """Returns what a waiting pod needs, or None if kube-scheduler is not looking for our GPUs for it."""
    spec = fields.mapping(pod.document or {}, "spec")
    if not pod.is_waiting or spec.get("schedulingGates") or not is_kube_scheduler(spec.get("schedulerName")):
        return None
    return None if inventory.has_allocation(pod) else read_demand(pod, inventory)


def read_demand(pod: Pod, inventory: Inventory) -> Demand | None:
    """Returns the pod's demand, or None if it does not wait for our GPUs, or one of its claims is missing or unreadable."""
    document, stored = pod.document or {}, inventory.claims.of(pod.namespace)
    names = fields.claim_names(document).values()
    claims = {name: stored[name] for name in names if name and name in stored}
    if any(name not in claims for name in names) or any(claim.is_deleted or claim.target for claim in claims.values()):
        return None
    specs = {name: as_written(claim.document["spec"]) for name, claim in claims.items() if not claim.is_allocated}
    classes = inventory.classes.of()
    served = {device_class["spec"]["extendedResourceName"] for device_class in classes.values()}
    extended = frozenset(name for name in pod.requests if name in served or name.startswith("deviceclass.resource."))
    if extended:
        specs[pod.uid] = extended_claim(document, classes.values())
    gpus = Catalog(classes.get, inventory.hardware)
    class_selectors = {name: selectors_of(device_class["spec"]) for name, device_class in classes.items()}
    try:
        parsed = [allocator_claims.read_claim(spec, gpus.read_requests(spec), class_selectors) for spec in specs.values()]
    except MalformedInput:  # the API server accepts longer numbers than we do, and no device has that much
        return None
    requests = [request for claim in parsed for alternatives in claim for request in alternatives]
    if all(request.asked.kind is Kind.OTHER or request.asked.device_class not in classes for request in requests):
        return None
    obstacle = next(filter(None, (_obstacle(request, classes) for request in requests)), "")
    if any(claim.is_allocated for claim in claims.values()):
        obstacle = "one of its claims is already allocated for another pod"
    if dependency := inventory.group_of(pod).dependency:
        obstacle = f"its PodGroup {dependency}, and only pods that are scheduled one by one can preempt"
    may_preempt = document["spec"].get("preemptionPolicy") != "Never"
    return Demand(
        pod=pod, document=document, specs=specs, claims=parsed, extended=extended, obstacle=obstacle, may_preempt=may_preempt
    )


def exceeds_budget(demand: Demand, planned: Iterable[Demand], inventory: Inventory) -> bool:
    """Returns whether the webhook would reject the pod's allocation, after those of the `planned` pods.

    Victims in the same namespace make no difference, because their replacements can take their part of the budget first.
    """
    namespace = demand.pod.namespace
    try:
        budget = budgets.parse_budget(inventory.namespaces.of().get(namespace, {}))
    except MalformedInput:
        return True
    if budget is None:
        return False
    stored = inventory.claims.of(namespace)
    pods = (pod.document for pod in inventory.waiting.values() if pod.namespace == namespace and pod.document)
    deferrals = budgets.Deferrals((claim.origin for claim in stored.values()), map(budgets.read_unscheduled_pod, pods))
    pending = {name for name, claim in stored.items() if not claim.is_allocated and not deferrals.is_deferred(claim.origin)}
    # Claims that are charged already compete only with allocations.
    competing = set() if demand.specs.keys() <= pending else pending
    neighbors = (other for other in (*planned, demand) if other.pod.namespace == namespace)
    charged = {name: {"spec": spec} for other in neighbors for name, spec in other.specs.items()} | {
        name: claim.document for name, claim in stored.items() if claim.is_allocated or name in competing
    }
    gpus = Catalog(inventory.classes.of().get, inventory.hardware)
    return not budget.allows(sum((budgets.claim_amount(claim, gpus) for claim in charged.values()), budgets.Amount()))


def _obstacle(request: Request, classes: Mapping[str, Document]) -> str:
    asked = request.asked
    if asked.device_class not in classes:
        return f"the DeviceClass {asked.device_class} does not exist"
    if asked.kind not in (*KINDS, Kind.UNKNOWN) or asked.has_admin_access or request.unsupported:
        return "only requests for shares and whole GPUs can preempt, and it also has another kind"
    return ""
