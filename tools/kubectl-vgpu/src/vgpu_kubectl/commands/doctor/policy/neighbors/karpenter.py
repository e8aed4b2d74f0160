"""Checks for what Karpenter keeps paying for, because this driver's GPUs are not in a Node's capacity. Pure.

Source: Karpenter 1.14.1: Capacity in state/statenode.go, DRAError in provisioning/scheduling/scheduler.go, tryDevice and
ValidateClaimRequest of its DRA allocator, and disruption/drift.go. It neither consolidates nor simulates a static NodePool, which
has `replicas`.

Karpenter tries one order of placement, and keeps a node whose shares do not fit in that order. The scheduler may then use another
order, so an evicted share can need a new node.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from datetime import datetime

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods.resource_claims import EXTENDED_RESOURCE_ANNOTATION
from vgpu_kube.requests.exhaustion import is_exhausted
from vgpu_kube.requests.spreading import GPU_POLICY, spreading_requests
from vgpu_kube.requests.topology import TOPOLOGY_POLICY, as_written, preferring_request
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.devices import DeviceId, selects_device
from vgpu_kube.scheduling.nodes import untolerated
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, note, wrong
from vgpu_kubectl.commands.doctor.policy.cluster_checks import is_old
from vgpu_kubectl.commands.doctor.policy.workload_checks import is_selected
from vgpu_kubectl.markup import join, markup
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.installed.workloads import option_of
from vgpu_kubectl.model.objects.conditions import changed_at, is_true
from vgpu_kubectl.model.usability import allocated_gpus, is_health_taint
from vgpu_kubectl.output.commands import DELETE_TIMEOUT
from vgpu_state import driver

POOL_LABEL = "karpenter.sh/nodepool"

_PAGE = markup("docs/operate/autoscaling.md")
_GPU_LIMIT = re.compile(r"nvidia\.com/(gpu|mig-.+)")
_DRA_SETTING = "IGNORE_DRA_REQUESTS=false"


def select_our_pools(pools: Iterable[Document], selectors: Sequence[str], with_our_nodes: Collection[str]) -> list[Document]:
    """Returns the NodePools whose nodes run this driver, or would match its `selectors`."""
    return [pool for pool in pools if _name(pool) in with_our_nodes or is_selected(_template_node(pool), selectors)]


def check_limits(pools: Iterable[Document]) -> Iterator[Finding]:
    """Reports those of the driver's NodePools that have a limit on GPUs."""
    limited = (pool for pool in pools if any(map(_GPU_LIMIT.fullmatch, fields.mapping(pool, "spec", "limits"))))
    if names := join_names(sorted(map(_name, limited))):
        yield wrong(
            f"the GPU limit of these NodePools does not cap them, because their nodes list no nvidia.com/gpu: {names}",
            markup(t"replace it with a limit on cpu, as the CPUs of the nodes that you want to allow: {_PAGE}#limit-the-pool"),
        )


def check_open_to_plain_pods(pools: Iterable[Document]) -> Iterator[Finding]:
    """Reports those of the driver's NodePools that no taint closes to GPU pods. Call it if they serve no nvidia.com/gpu."""

    def is_open(pool: Document) -> bool:
        taints = fields.sequence(pool, "spec", "template", "spec", "taints")
        return not _is_static(pool) and not untolerated(taints, [{"key": "nvidia.com/gpu", "operator": "Exists"}])

    if names := join_names(sorted(_name(pool) for pool in pools if is_open(pool))):
        yield wrong(
            f"Karpenter can launch nodes of these NodePools for plain nvidia.com/gpu pods, which cannot run there: {names}",
            markup(t"list the NoSchedule startup taint under taints, not under startupTaints: {_PAGE}#karpenter"),
        )


def reads_claims(deployments: Iterable[Document]) -> bool | None:
    """Returns whether Karpenter simulates pods with claims, or None if its Deployment is not among these."""
    for deployment in deployments:
        if fields.labels(deployment).get("app.kubernetes.io/name") == "karpenter":
            value = option_of(deployment, "--ignore-dra-requests", "IGNORE_DRA_REQUESTS")
            return value.lower() in ("false", "0", "f")
    return None


def nodes_with_counters(slices: Iterable[Document]) -> set[str]:
    """Returns the nodes that publish shares with counters. Karpenter charges a GPU's counters for each of its shares."""
    specs = (resource_slice["spec"] for resource_slice in slices if resource_slice["spec"].get("driver") == driver.NAME)
    return {
        spec.get("nodeName", "")
        for spec in specs
        for device in spec.get("devices") or ()
        if device["name"].startswith("vgpu-") and device.get("consumesCounters")
    }


def select_consolidating(pools: Iterable[Document], nodes: Mapping[str, Collection[str]]) -> list[Document]:
    """Returns the NodePools whose `nodes` could become fewer. Karpenter cannot replace a single node."""
    return [pool for pool in pools if not _is_static(pool) and len(nodes.get(_name(pool), ())) > 1]


def check_consolidation(
    pools: Iterable[Document], nodes: Mapping[str, Collection[str]], with_counters: Collection[str], *, has_dra: bool | None
) -> Iterator[Finding]:
    """Reports the NodePools whose shares Karpenter never moves. `nodes` has the driver's nodes by NodePool.

    `has_dra` is the result of `reads_claims`.
    """
    for pool in sorted(pools, key=_name):
        names, remedies = sorted(nodes[_name(pool)]), []
        if any(name in with_counters for name in names):
            remedies.append("publish only shares on these nodes (the Helm value sharesOnly=true, or deviceKind: vgpu)")
        if _removes_only_empty_nodes(pool):
            remedies.append("set the NodePool's consolidationPolicy to WhenEmptyOrUnderutilized")
        if has_dra is False or (has_dra is None and remedies):
            remedies.append(f"run Karpenter with {_DRA_SETTING}{'' if has_dra is False else ', unless you already do'}")
        if remedies:
            yield note(
                f"Karpenter cannot consolidate the NodePool {_name(pool)}, so each of these nodes stays until its last GPU pod "
                f"has terminated: {join_names(names)}",
                markup(t"{join('; and ', remedies)}: {_PAGE}#consolidation"),
            )


def check_unmovable_claims(claims: Iterable[Document], nodes: Collection[str]) -> Iterator[Finding]:
    """Reports the claims on these nodes that have a field which Karpenter cannot simulate."""
    by_cause: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for claim in claims:
        if any(node in nodes for node, _ in allocated_gpus(claim)):
            for cause, remedy in _unsupported_fields(claim["spec"]):
                by_cause[cause, remedy].append(f"{claim['metadata']['namespace']}/{_name(claim)}")
    for (cause, remedy), names in sorted(by_cause.items()):
        yield note(
            f"Karpenter cannot consolidate the nodes of these claims, because they {cause}: {join_names(sorted(names))}",
            markup(t"if the cost matters more, {remedy}, and restart their pods: {_PAGE}#consolidation"),
        )


def _unsupported_fields(spec: Document) -> Iterator[tuple[str, str]]:
    """Yields each origin of a firstAvailable or distinctAttribute in a claim's spec, with its remedy."""
    if spreading_requests(spec):
        yield "spread", f"annotate their pod templates with {GPU_POLICY}: none"
    if preferring_request(spec):
        yield "prefer neighboring GPUs", f"label their namespaces with {TOPOLOGY_POLICY}=none"
    if any(request.get("firstAvailable") for request in fields.sequence(as_written(spec), "devices", "requests")):
        yield "have alternatives", "request one size, not a percentage or a list under firstAvailable"
    if any(constraint.get("distinctAttribute") for constraint in fields.sequence(spec, "devices", "constraints")):
        yield "have a distinctAttribute", "use a claim template without that constraint, which Kubernetes 1.36 does not need"


def moves_pods(pool: Document) -> bool:
    """Returns whether Karpenter evicts the NodePool's pods if it finds room for them on another node."""
    return not (_is_static(pool) or _removes_only_empty_nodes(pool))


def find_false_room(slices: Iterable[Document], rules: Iterable[Document], nodes: Collection[str]) -> set[tuple[str, int]]:
    """Returns the drained or unhealthy GPUs of these nodes that Karpenter still allocates, as their node and number.

    It does not read taints, and dra-plugin can only hide unhealthy share devices from it. A preemption's rule is no drain.
    """
    drains = [rule["spec"] for rule in rules if untolerated([rule["spec"]["taint"]], ()) and not holds.read_rule(rule)]

    def is_closed(node: str, device: Document) -> bool:
        device_id = DeviceId(driver.NAME, node, device["name"])
        is_drained = any(selects_device(drain.get("deviceSelector"), device_id) for drain in drains)
        return is_drained or any(map(is_health_taint, device.get("taints") or ()))

    specs = (resource_slice["spec"] for resource_slice in slices if resource_slice["spec"].get("driver") == driver.NAME)
    return {
        (spec["nodeName"], number)
        for spec in specs
        if spec.get("nodeName") in nodes
        for device in spec.get("devices") or ()
        if (number := gpu_number(device["name"])) is not None and is_closed(spec["nodeName"], device) and not is_exhausted(device)
    }


def check_false_room(gpus: Collection[tuple[str, int]], *, has_dra: bool | None) -> Iterator[Finding]:
    """Reports the GPUs that `find_false_room` has returned. `has_dra` is the result of `reads_claims`."""
    if has_dra is False:
        return
    condition = "" if has_dra else f"if Karpenter runs with {_DRA_SETTING}, "
    yield wrong(
        "Karpenter counts these drained or unhealthy GPUs as free, so it can keep evicting healthy pods and launching nodes: "
        f"{join_names([f'{node}/{number}' for node, number in sorted(gpus)])}",
        markup(
            t"{condition}cordon their nodes until the GPUs are back in service, which stops no running pod: "
            t"`kubectl cordon {' '.join(sorted({node for node, _ in gpus}))}`; see docs/operate/gpu-health.md#karpenter"
        ),
    )


def find_drifted(node_claims: Iterable[Document], pools: Iterable[Document], *, now: datetime) -> dict[str, str]:
    """Returns the NodeClaims that drifted a while ago and are not being deleted, by their node."""
    static = {_name(pool) for pool in pools if _is_static(pool)}
    return {
        fields.status(node_claim).get("nodeName", ""): _name(node_claim)
        for node_claim in node_claims
        if is_true(node_claim, "Drifted") and is_old(changed_at(node_claim, "Drifted") or None, now)
        if "deletionTimestamp" not in node_claim["metadata"] and fields.labels(node_claim).get(POOL_LABEL) not in static
    }


def check_drift(drifted: Mapping[str, str], claims: Iterable[Document]) -> Iterator[Finding]:
    """Reports the drifted nodes on which a pod has a ResourceClaim. Karpenter does replace those with plain nvidia.com/gpu."""
    in_pod_specs = (claim for claim in claims if EXTENDED_RESOURCE_ANNOTATION not in fields.annotations(claim))
    if nodes := sorted({node for claim in in_pod_specs for node, _ in allocated_gpus(claim) if node in drifted}):
        yield wrong(
            "these nodes have drifted, but Karpenter launches no replacement for pods with GPU claims, so they keep their old "
            f"image and settings until they expire: {join_names(nodes)}",
            markup(
                t"delete their NodeClaims one at a time, which drains each node, and its pods are down until they have another: "
                t"`kubectl delete nodeclaims/{drifted[nodes[0]]} {DELETE_TIMEOUT}`; see {_PAGE}#drift"
            ),
        )


def _template_node(pool: Document) -> Document:
    """Returns a Node with the labels that each node of the NodePool gets."""
    template = fields.mapping(pool, "spec", "template")
    requirements = fields.sequence(template, "spec", "requirements")
    required = {entry["key"]: entry["values"][0] for entry in requirements if entry["operator"] == "In" and entry.get("values")}
    return {"metadata": {"labels": required | fields.labels(template)}}


def _is_static(pool: Document) -> bool:
    return "replicas" in pool["spec"]


def _removes_only_empty_nodes(pool: Document) -> bool:
    return fields.mapping(pool, "spec", "disruption").get("consolidationPolicy") == "WhenEmpty"


def _name(document: Document) -> str:
    return str(document["metadata"]["name"])
