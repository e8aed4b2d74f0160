"""Checks for GPU requests that can never run: nothing serves their resource, or a queueing tool never admits them. Pure."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from vgpu_kube import fields
from vgpu_kube.device_config import NVIDIA_CLASSES
from vgpu_kube.documents import Document
from vgpu_kube.pods import short_form
from vgpu_kube.pods.legacy_names import LEGACY_RESOURCES
from vgpu_kube.pods.placeholders import is_placeholder
from vgpu_kube.scheduling.capacity import read_amounts
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, note, wrong
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.documents import is_whole_gpu
from vgpu_kubectl.model.events import scheduling_condition
from vgpu_kubectl.model.installed import converters
from vgpu_kubectl.model.messages.explanation import Explanation, Part, add_component
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_kubectl.model.objects.conditions import is_true
from vgpu_kubectl.model.snapshot import full_name
from vgpu_state import driver

_GPU_DOMAINS = ("nvidia.com/", f"{driver.NAME}/")
_INSUFFICIENT = re.compile(r"Insufficient ([\w./-]*\w)")
_RECREATE = f"then recreate the pods, in a namespace without the label {driver.OPT_OUT_LABEL}=off"
_SHARES_ONLY = markup(
    t"the pool serves only shares, so add {short_form.MEMORY} to their limits, or add a node with NVIDIA's device plugin; the "
    t"pool can also replace that plugin: docs/operate/setup.md"
)
_USE_TEMPLATE = markup(
    "request the GPUs of such jobs with a ResourceClaimTemplate: docs/use/recipes.md#tools-that-read-the-pod-template"
)
_AVOID_VOLCANO = markup(
    "use default-scheduler for pods that get their GPUs from this driver: docs/reference/compatibility.md#tools"
)
# Source: Kueue, IsExplicitlyRequestingTAS in pkg/workload. The other fields of a topologyRequest request no placement.
_TOPOLOGY_FIELDS = frozenset(
    [
        "required",
        "preferred",
        "unconstrained",
        "podSetSliceRequiredTopology",
        "podSetSliceSize",
        "podsetSliceRequiredTopologyConstraints",
    ]
)


class PendingRequests:
    """Collects the GPU resources of unscheduled pods, and the unallocated claims for the DeviceClasses of NVIDIA's DRA driver."""

    def __init__(self) -> None:
        self.pods: defaultdict[str, list[str]] = defaultdict(list)  # by resource
        self.claims: defaultdict[str, list[str]] = defaultdict(list)  # by DeviceClass
        self.created: dict[str, str] = {}  # by pod

    def note_pods(self, pods: Iterable[Document]) -> Iterator[Document]:
        """Records each pod, and yields it for the next reader."""
        for pod in pods:
            is_pending = not pod["spec"].get("nodeName") and fields.phase(pod) == "Pending"
            if is_pending and "deletionTimestamp" not in pod["metadata"] and not is_placeholder(pod):
                for resource in _required_resources(pod):
                    self.pods[resource].append(full_name(pod))
                    self.created[full_name(pod)] = pod["metadata"].get("creationTimestamp", "")
            yield pod

    def add(self, claim: Document) -> None:
        requests = () if fields.allocation(claim) else fields.device_requests(claim)
        classes = {fields.mapping(request, "exactly").get("deviceClassName", "") for request in requests}
        for name in classes & NVIDIA_CLASSES.keys():
            self.claims[name].append(full_name(claim))


def node_resources(nodes: Iterable[Document]) -> set[str]:
    """Returns the GPU resources that some node has. Unhealthy devices count, because they have a check of their own."""
    amounts = (fields.mapping(node, "status", field) for node in nodes for field in ("capacity", "allocatable"))
    return {name for resources in amounts for name in _gpu_resources(resources)}


def check_pods(
    pods: Mapping[str, list[str]], advertised: Collection[str], classes: Iterable[Document], slices: Iterable[Document]
) -> Iterator[Finding]:
    """Reports the pods whose resource neither a node nor a DeviceClass serves. `slices` is empty if the user cannot list them."""
    served_by = {fields.mapping(entry, "spec").get("extendedResourceName"): entry["metadata"]["name"] for entry in classes}
    for resource in sorted(pods.keys() - set(advertised)):
        names = join_names(sorted(pods[resource]))
        if resource not in served_by:
            advice = _SHARES_ONLY if resource == short_form.GPU and _lacks_whole_gpus(slices) else _remedy(resource, served_by)
            yield wrong(f"nothing serves {resource}, so these pods stay Pending: {names}", advice)
        elif served_by[resource] == "gpu-manager" and _lacks_whole_gpus(slices):
            advice = markup(
                t"for a share, add {short_form.MEMORY} to their limits; or change deviceKind: docs/operate/node-pools.md"
            )
            yield wrong(f"no whole GPU is published, so these pods with {resource} stay Pending: {names}", advice)


def converter_of(resource: str) -> converters.Converter | None:
    """Returns what converts the resource to a claim when a pod is created."""
    if resource in short_form.RESOURCES:
        return converters.SHORT_FORM
    return converters.LEGACY if resource in LEGACY_RESOURCES else None


def check_claims(claims: Mapping[str, list[str]], classes: Iterable[Document]) -> Iterator[Finding]:
    """Reports the claims whose DeviceClass does not exist."""
    for name in sorted(claims.keys() - {entry["metadata"]["name"] for entry in classes}):
        yield wrong(
            f"the DeviceClass {name} does not exist, so these claims are never allocated: {join_names(sorted(claims[name]))}",
            add_component("nvidia-device-classes"),
        )


def check_volcano(pod_groups: Iterable[Document], advertised: Collection[str] | None) -> Finding:
    """Returns the finding for a cluster with Volcano. `advertised` is None if the user cannot list nodes.

    Source: Volcano ed72c7c. calcPGMinResources adds up the requests of a job's pod templates, and the plugin overcommit
    enqueues the PodGroup only if the nodes have that much.
    """
    pending = (group for group in pod_groups if fields.phase(group) in ("", "Pending"))
    absent = {full_name(group): _absent(fields.mapping(group, "spec", "minResources"), advertised) for group in pending}
    default = note(
        "Volcano is installed; no release is known to be safe, and it can allocate a GPU of this driver twice", _AVOID_VOLCANO
    )
    return _never_admitted("Volcano does not enqueue these PodGroups", absent, _AVOID_VOLCANO) or default


def find_topology_queues(cluster_queues: Iterable[Document], topology_flavors: Collection[str]) -> dict[str, bool]:
    """Returns the ClusterQueues that have GPU quota and a flavor with a topology, and whether all their flavors have one.

    If all do, Kueue places every workload of the queue by topology. Source: Kueue, isTASImplied in tas_flavorassigner.go.
    """
    queues = {}
    for queue in cluster_queues:
        groups = fields.sequence(queue, "spec", "resourceGroups")
        has_topology = [flavor["name"] in topology_flavors for group in groups for flavor in group.get("flavors") or ()]
        resources = (resource for group in groups for resource in group.get("coveredResources") or ())
        if any(has_topology) and any(resource.startswith(_GPU_DOMAINS) for resource in resources):
            queues[queue["metadata"]["name"]] = all(has_topology)
    return queues


def check_kueue(
    queues: Mapping[str, bool],
    local_queues: Iterable[Document],
    workloads: Iterable[Document],
    advertised: Collection[str] | None,
) -> Finding:
    """Returns the finding for the result of `find_topology_queues`. `advertised` is None if the user cannot list nodes.

    Source: Kueue 0.19, podSetTopologyRequest in tas_flavorassigner.go, places the pod template without any transformation.
    """
    cluster_queue_of = {full_name(queue): queue["spec"].get("clusterQueue", "") for queue in local_queues}
    absent: defaultdict[str, set[str]] = defaultdict(set)
    for workload in filter(_awaits_admission, workloads):
        queue = cluster_queue_of.get(f"{workload['metadata']['namespace']}/{workload['spec'].get('queueName')}", "")
        if queue not in queues:
            continue
        for pod_set in workload["spec"]["podSets"]:
            if queues[queue] or not _TOPOLOGY_FIELDS.isdisjoint(fields.mapping(pod_set, "topologyRequest")):
                requests = {name: str(amount) for name, amount in pod_requests(pod_set["template"]).items()}
                absent[full_name(workload)] |= _absent(requests, advertised)
    message = "Kueue's topology-aware scheduling never admits a job that has the short form, and these ClusterQueues use it"
    default = note(f"{message}: {join_names(sorted(queues))}", _USE_TEMPLATE)
    return _never_admitted("Kueue's topology-aware scheduling does not admit these Workloads", absent, _USE_TEMPLATE) or default


def _required_resources(pod: Document) -> Iterator[str]:
    """Yields the pod's GPU resources that a node or a DeviceClass must serve.

    A scheduler extender, such as HAMi's, serves names that no node has. Such a name counts only if the scheduler misses it.
    """
    insufficient = _INSUFFICIENT.findall((scheduling_condition(pod) or {}).get("message") or "")
    for name in pod_requests(pod):
        is_known = plugin_resources.NAME.fullmatch(name) or name.startswith(f"{driver.NAME}/")
        if is_known or (name.startswith(_GPU_DOMAINS) and name in insufficient):
            yield name


def _lacks_whole_gpus(slices: Iterable[Document]) -> bool:
    """Returns whether the driver publishes devices, but no whole GPU."""
    specs = (document["spec"] for document in slices if document["spec"].get("driver") == driver.NAME)
    return {is_whole_gpu(device["name"]) for spec in specs for device in spec.get("devices") or ()} == {False}


def _remedy(resource: str, served: Collection[str | None]) -> Part:
    if converter := converter_of(resource):
        return Explanation(converter.remedy.after(f"if {converter.name} is missing, "), _RECREATE)
    if not plugin_resources.NAME.fullmatch(resource):
        return f"check the name: the short form has {short_form.MEMORY}, {short_form.CORES} and {short_form.COUNT}"
    if resource.endswith(".shared"):
        return add_component("device-plugin").before(markup(", with replicas: docs/use/device-plugin.md"))
    if short_form.GPU in served:
        return markup("correct the MIG profile, or add a DeviceClass for it: docs/operate/mig.md#request-a-device")
    advice = add_component("extended-resource").after("on Kubernetes 1.36 or newer, ")
    return Explanation(advice, "" if resource == short_form.GPU else "device-plugin serves it only with the migStrategy mixed")


def _gpu_resources(amounts: Document) -> set[str]:
    gpu_amounts = read_amounts({name: amount for name, amount in amounts.items() if name.startswith(_GPU_DOMAINS)})
    return {name for name, amount in gpu_amounts.items() if amount}


def _absent(amounts: Document, advertised: Collection[str] | None) -> set[str]:
    """Returns the GPU resources that no node has. If the nodes are unknown, that is certain only for the short form."""
    resources = _gpu_resources(amounts)
    return resources & short_form.RESOURCES if advertised is None else resources.difference(advertised)


def _awaits_admission(workload: Document) -> bool:
    is_active = workload["spec"].get("active", True) and not is_true(workload, "Finished")
    return bool(is_active) and "admission" not in fields.status(workload)


def _never_admitted(subject: str, absent: Mapping[str, set[str]], advice: str) -> Finding | None:
    names = sorted(name for name, resources in absent.items() if resources)
    resources = ", ".join(sorted(set[str]().union(*absent.values())))
    return wrong(f"{subject}, because no node has their resources ({resources}): {join_names(names)}", advice) if names else None
