"""The objects of a pod's namespace that the role `view` can read. Pure."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.fields import claim_names
from vgpu_kube.pods import short_form
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.advice import replicas, risks
from vgpu_kubectl.advice.changes import Controller, LastingChange, is_running
from vgpu_kubectl.advice.peaks import OversizedShare, Peak, with_init_containers
from vgpu_kubectl.model.amounts import quantity
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.model.requests import parse_requests
from vgpu_kubectl.model.sizes import ZERO, Size
from vgpu_kubectl.model.snapshot import Snapshot, precedes, read_pod, workload_of


@dataclass(frozen=True, slots=True, kw_only=True)
class NamespaceView:
    """A pod's namespace. `controller` is None for a bare pod. `pods` and `claims` are read on the first call.

    `waiting` are the pods that wait for a GPU, of all namespaces if the user `sees_all_pods`. `read_peaks` returns a
    container's peaks in running pods, and `find_oversized` a node's oversized shares. `protect_borrowers` is that of `Facts`.
    Without `has_remedies` it shows only causes, because it lacks the facts that make an edit safe.
    """

    controller: Controller | None
    pods: Callable[[], Sequence[Document]]
    claims: Callable[[], Sequence[Document]]
    waiting: Callable[[], Sequence[Document]]
    sees_all_pods: Callable[[], bool]
    find_oversized: Callable[[str], Sequence[OversizedShare]]
    read_peaks: Callable[[Sequence[Document], str], Sequence[Peak]]
    protect_borrowers: Callable[[Document, LastingChange], LastingChange]
    snapshot: Snapshot | None = None
    has_remedies: bool = True

    def competitors(self, pod: Document) -> list[str]:
        """Returns the names of the pending pods that could take a GPU that the pod's workload releases."""
        template = replicas.template_of(pod)
        others = (other for other in self.waiting() if replicas.template_of(other) != template)
        return risks.Competitors(others).of("", "")

    def running_replicas(self, pod: Document) -> list[Document]:
        """Returns the running pods that an edit of this pod's template would replace, of all revisions."""
        live = (replica for replica in replicas.replicas_of(pod, self.pods()) if is_running(replica))
        return [replica for replica in live if "deletionTimestamp" not in replica["metadata"]]

    def count_replicas(self, pod: Document) -> int:
        """Returns how many pods the template has. Without its controller's object, the pods of one revision are counted."""
        revisions = Counter(read_pod(replica).revision for replica in replicas.replicas_of(pod, self.pods()))
        return replicas.count_replicas(self.controller, max(revisions.values(), default=1))

    def peaks_of(self, pod: Document, container: str) -> Sequence[Peak]:
        """Returns the container's peaks in the pod's running replicas. They do not cover an init container that it adds."""
        running = self.running_replicas(pod)
        return with_init_containers(pod, self.read_peaks(running, container) if running else ())

    def explain_change(self, pod: Document, change: LastingChange) -> Explanation:
        """Returns the edit, its risk with the pods that wait or borrow, and its command."""
        named = change.risks and risks.name_competitors(change.risks, self.competitors(pod), sees_all=self.sees_all_pods())
        return self.protect_borrowers(pod, replace(change, risks=named)).explanation

    def predecessors(self, pod: Document) -> list[Document]:
        """Returns the pods of earlier revisions of the pod's workload."""
        return [
            neighbor
            for neighbor in (self.pods() if workload_of(pod) else ())
            if not fields.has_terminated(neighbor) and precedes(read_pod(neighbor), pod)
        ]

    def claims_of(self, pod: Document) -> list[Document]:
        names = fields.all_claim_names(pod)
        return [claim for claim in (self.claims() if names else ()) if claim["metadata"]["name"] in names]

    def held_by(self, pod: Document) -> list[RequestedDevices]:
        """Returns the GPUs that a running pod holds. Each share includes what `resize` has added to its container."""
        own = [claim for claim in self.claims_of(pod) if claim["metadata"]["name"] in claim_names(pod).values()]
        added: defaultdict[tuple[str, str], Size] = defaultdict(lambda: ZERO)  # by container and device
        for claim in self.claims():
            if (target := target_of_claim(claim)) and target.pod.uid == pod["metadata"].get("uid"):
                for result in fields.allocation_results(claim):
                    added[target.container, result["device"]] += _consumed(result)
        resized = [_as_allocated(asked, claim, pod, added) for claim in own for asked in gpu_requests([claim])]
        return [*resized, *requested_by(pod, own)[len(resized) :]]

    def makes_room(self, old: Document, pod: Document, claims: Sequence[Document]) -> bool:
        """Returns whether `old` holds all GPUs that the pod requests with its `claims`, and selects its nodes alike."""
        held, wanted = self.held_by(old), requested_by(pod, claims)
        rules = ["nodeSelector", "affinity", *(() if claims or short_forms(pod) else ["resourceClaims"])]
        is_placed_alike = all(old["spec"].get(rule) == pod["spec"].get(rule) for rule in rules)
        return is_placed_alike and len(held) >= len(wanted) and all(map(_covers, held, wanted, strict=False))


def for_remedies(view: NamespaceView | None) -> NamespaceView | None:
    """Returns the view if remedies may rely on it."""
    return view if view and view.has_remedies else None


def requested_by(pod: Document, claims: Sequence[Document]) -> list[RequestedDevices]:
    """Returns what the pod requests with these claims and with extended resources. Without claims, its short form counts."""
    if not claims and (shares := short_forms(pod)):
        return list(map(_as_request, shares.values()))
    resources = sorted((name, int(count)) for name, count in pod_requests(pod).items() if "/" in name)
    whole = (RequestedDevices(request="", device_class=name, kind=Kind.WHOLE, count=count) for name, count in resources)
    return [*gpu_requests(claims), *whole]


def gpu_requests(claims: Sequence[Document]) -> Iterator[RequestedDevices]:
    """Yields the preferred alternative of each request that consumes capacity."""
    preferred = (request[0] for claim in claims for request in parse_requests(claim))
    return (asked for asked in preferred if asked.kind not in (Kind.HOTPLUG, Kind.ADMIN))


def plain_gpu_containers(pod: Document) -> list[str]:
    """Returns the names of the app containers that have `nvidia.com/gpu` in their limits."""
    containers = pod["spec"]["containers"]
    return [
        container["name"] for container in containers if WHOLE_GPU_RESOURCE in fields.mapping(container, "resources", "limits")
    ]


def share_containers(pod: Document) -> list[str]:
    """Returns the names of the app containers that have a claim, or the short form if the pod is not converted."""
    users = [container["name"] for container in pod["spec"]["containers"] if fields.mapping(container, "resources").get("claims")]
    return users or list(short_forms(pod))


def short_forms(pod: Document) -> Mapping[str, Document]:
    """Returns the short form's limits by container, from a converted pod or from a template, which is never converted."""
    limits = {container["name"]: fields.mapping(container, "resources", "limits") for container in pod["spec"]["containers"]}
    return short_form.written_limits(pod) or {name: amounts for name, amounts in limits.items() if short_form.is_share(amounts)}


def _as_allocated(
    asked: RequestedDevices, claim: Document, pod: Document, added: dict[tuple[str, str], Size]
) -> RequestedDevices:
    """Returns the request with what each of its shares has. It removes the additions that it counts: none counts twice."""
    name, request = claim["metadata"]["name"], asked.request.partition("/")[0]
    is_sole = len(fields.device_requests(claim)) == 1
    results = [result for result in fields.allocation_results(claim) if is_sole or result["request"].partition("/")[0] == request]
    if asked.kind is not Kind.SHARE or not results:
        return asked
    references = {(name, None), (name, request)}
    users = [spec["name"] for spec in fields.containers(pod) if references.intersection(fields.claim_references(pod, spec))]
    sizes = [sum((added.pop((user, result["device"]), ZERO) for user in users), _consumed(result)) for result in results]
    memory, cores = min(size.memory_bytes for size in sizes), min(size.cores_percent for size in sizes)
    return replace(asked, memory=Decimal(memory), cores=Decimal(cores))


def _consumed(result: Document) -> Size:
    amounts = fields.consumed_capacity(result)
    return Size(quantity(amounts.get("memory", 0)), quantity(amounts.get("cores", 0)))


def _as_request(limits: Document) -> RequestedDevices:
    """Returns the request that the webhook will make of a short form. It has no name yet, and no selectors."""
    memory = Decimal(quantity(str(limits.get(short_form.MEMORY)))) or None
    cores = Decimal(quantity(str(limits.get(short_form.CORES, short_form.DEFAULT_CORES_PERCENT))))
    count = quantity(short_form.written_count(limits))
    return RequestedDevices(request="", device_class="vgpu-manager", kind=Kind.SHARE, count=count, memory=memory, cores=cores)


def _covers(held: RequestedDevices, wanted: RequestedDevices) -> bool:
    """Returns whether `held` is at least `wanted`. An amount of None is the whole GPU, and a count of 0 is all of a node."""
    amounts = ((held.memory, wanted.memory), (held.cores, wanted.cores), (held.count or None, wanted.count or None))
    is_alike = held.device_class == wanted.device_class or (held.kind, wanted.kind) == (Kind.WHOLE, Kind.SHARE)
    return is_alike and all(had is None or (needed is not None and needed <= had) for had, needed in amounts)
