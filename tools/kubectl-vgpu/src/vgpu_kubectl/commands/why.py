"""`kubectl vgpu why`: why a pod waits for a GPU or does not start, and what to change."""

from __future__ import annotations

import argparse
from collections import defaultdict
from collections.abc import Iterator, Sequence

from vgpu_kube.extension import target_of_claim
from vgpu_kube.requests.asked import Asked, Kind, common_kind
from vgpu_kube.requests.selectors import explain_selector, note_attributes
from vgpu_kubectl.api import Api
from vgpu_kubectl.cluster import Cluster, Object, read_cluster
from vgpu_kubectl.commands.answer import Answer
from vgpu_kubectl.documents import asked_classic
from vgpu_kubectl.errors import ApiFailed, NotFound
from vgpu_kubectl.pod_parts import claim_names
from vgpu_kubectl.services import pods_on, read_faults
from vgpu_kubectl.why.extensions import WITHOUT_HOTPLUG, explain_release, note_hotplug_nodes
from vgpu_kubectl.why.nodes import note_obstacles
from vgpu_kubectl.why.requests import Classes, extended_requests, parse_requests, read_classes
from vgpu_kubectl.why.shares import explain_classic, explain_requests, explain_words
from vgpu_kubectl.why.told import container_troubles, latest_warnings, meanings

_MOST_NAMED = 5


def why(options: argparse.Namespace, api: Api) -> Answer:
    """The reasons, a sentence each, with what Kubernetes itself says at the end."""
    name = options.pod
    pod = api.get_mine("pods", name)
    node, phase = pod["spec"].get("nodeName"), (pod.get("status") or {}).get("phase")
    events = list(_events_of(name, api))
    claims, missing = _read_claims(pod, api)
    companion = list(_as_companion(pod, claims, api))
    if phase in ("Succeeded", "Failed"):
        reasons = [f"it is not pending: it has terminated ({phase})"]
    elif companion and "deletionTimestamp" in pod["metadata"]:
        reasons = list(_service_faults(api, node)) if node else []
    elif node:
        reasons = _not_started(pod, events, api)
    else:
        reasons = _not_scheduled(pod, events, claims, missing, api)
    reasons = [*companion, *reasons]
    return Answer(document={"phase": phase, "node": node, "reasons": reasons}, shown=[f"* {reason}" for reason in reasons])


def _as_companion(pod: Object, claims: Sequence[Object], api: Api) -> Iterator[str]:
    """Whom the pod's extensions are for, and what their release waits for."""
    for claim in claims:
        if target := target_of_claim(claim):
            yield f"it is a companion pod, which reserves a share for container {target.container} of pod {target.pod.name}"
            if "deletionTimestamp" in pod["metadata"] and _allocated_on(claim):
                yield from explain_release(claim["metadata"]["name"], _events_of(target.pod.name, api))


def _not_started(pod: Object, events: Sequence[Object], api: Api) -> list[str]:
    """Why a pod that has a node does not run there."""
    troubles = list(container_troubles(pod))
    if pod["status"].get("phase") == "Running" and not troubles:
        return [f"it is not pending: it is running on {pod['spec']['nodeName']}"]
    of_claims = [event for claim in claim_names(pod).values() if claim for event in _events_of(claim, api)]
    told = [f"Kubernetes reports: {warning}" for warning in latest_warnings([*events, *of_claims])]
    faults = list(_service_faults(api, pod["spec"]["nodeName"])) if claim_names(pod) else []
    found = [*troubles, *told, *meanings([*troubles, *told]), *faults]
    return found or [f"it is scheduled to {pod['spec']['nodeName']}, and nothing is known to block it; it may start any moment"]


def _not_scheduled(
    pod: Object, events: Sequence[Object], claims: Sequence[Object], missing: Sequence[str], api: Api
) -> list[str]:
    """Why the scheduler finds no node for the pod."""
    gates = [one["name"] for one in pod["spec"].get("schedulingGates") or ()]
    found = [
        *(f"it has the scheduling gate {name}, which its controller must remove first" for name in gates),
        *missing,
        *_by_cluster(pod, claims, api),
        *(f"Kubernetes reports: {warning}" for warning in latest_warnings(events)),
    ]
    return found or ["nothing is known to block it; it may start any moment"]


def _by_cluster(pod: Object, claims: Sequence[Object], api: Api) -> list[str]:
    """What the cluster cannot give to the pod, or what is wrong with its requests if the user may not see the GPUs."""
    classes = read_classes(api.list_everywhere("deviceclasses"))
    requests = [one for claim in claims if not _allocated_on(claim) for one in parse_requests(claim, classes)]
    requests += extended_requests(pod, classes)
    attributes: defaultdict[str, set[str]] = defaultdict(set)
    obstacles: dict[str, str] = {}
    slices, all_claims, nodes = (api.list_everywhere(kind) for kind in ("resourceslices", "resourceclaims", "nodes"))
    pods = api.list_everywhere("pods") if asked_classic(pod) else ()
    hotplug_nodes: set[str] = set()
    slices = note_hotplug_nodes(slices, hotplug_nodes)
    cluster = read_cluster(note_attributes(slices, attributes), all_claims, note_obstacles(nodes, pod, obstacles), pods)
    if not requests:
        classic = explain_classic(pod, cluster)
        return [classic] if classic else []
    if "resourceslices" in api.hidden:
        unseen = "free capacity is unknown, because you lack permission to list ResourceSlices"
        return [*explain_words(requests, classes), unseen]
    if Kind.HOTPLUG in map(common_kind, requests):
        obstacles |= {gpu.node: WITHOUT_HOTPLUG for gpu in cluster.gpus if gpu.node not in hotplug_nodes}
    if any(map(target_of_claim, claims)):  # room on other nodes is of no use to a companion
        cluster = Cluster(gpus=tuple(gpu for gpu in cluster.gpus if gpu.node not in obstacles) or cluster.gpus)
    if places := {node for claim in claims for node in _allocated_on(claim)}:
        obstacles |= {gpu.node: f"its claims are on {', '.join(places)}" for gpu in cluster.gpus if {gpu.node} != places}
    return [*_by_gpus(requests, cluster, classes, obstacles), *_by_selectors(requests, attributes, cluster)]


def _by_gpus(requests: Sequence[Sequence[Asked]], cluster: Cluster, classes: Classes, obstacles: dict[str, str]) -> list[str]:
    """What the GPUs of the nodes where the pod may run cannot serve, and why it may not run on the others."""
    open_to_pod = [gpu for gpu in cluster.gpus if gpu.node not in obstacles]
    closed = sorted({gpu.node for gpu in cluster.gpus if gpu.node in obstacles})
    named = "; ".join(f"{node}: {obstacles[node]}" for node in closed[:_MOST_NAMED])
    if closed and not open_to_pod:
        return [f"it cannot be scheduled to any GPU node ({named})"]
    found = explain_requests(requests, open_to_pod, classes)
    if found and closed and not explain_requests(requests, cluster.gpus, classes):
        found.append(f"other nodes have room, but it cannot be scheduled there ({named})")
    return found


def _by_selectors(requests: Sequence[Sequence[Asked]], attributes: dict[str, set[str]], cluster: Cluster) -> Iterator[str]:
    largest = max((gpu.memory_bytes for gpu in cluster.gpus), default=0)
    for asked in (one for request in requests for one in request):
        # Without any device of this kind, that is the reason.
        for selector in asked.selectors if asked.kind in attributes.get("type", ()) else ():
            for sentence in explain_selector(selector, attributes, largest_bytes=largest):
                yield f"request {asked.request}: {sentence}"


def _read_claims(pod: Object, api: Api) -> tuple[list[Object], list[str]]:
    """The pod's claims, also those that are still to be made, and a sentence for each that does not exist."""
    found, missing = [], []
    for entry, claim in claim_names(pod).items():
        template = next(one.get("resourceClaimTemplateName") for one in pod["spec"]["resourceClaims"] if one["name"] == entry)
        try:
            if claim:
                found.append(api.get_mine("resourceclaims", claim))
            elif template:
                found.append(api.get_mine("resourceclaimtemplates", template)["spec"])
        except NotFound:
            kind, name = ("ResourceClaim", claim) if claim else ("ResourceClaimTemplate", template)
            missing.append(f"its {kind} {name} does not exist in the namespace {api.namespace}; create it")
        except ApiFailed as failure:
            missing.append(str(failure))
    return found, missing


def _allocated_on(claim: Object) -> set[str]:
    """The nodes of the claim's devices. Empty if it has none yet."""
    allocation = (claim.get("status") or {}).get("allocation") or {}
    return {result["pool"] for result in (allocation.get("devices") or {}).get("results") or ()}


def _events_of(name: str, api: Api) -> Iterator[Object]:
    return api.list_mine("events", fieldSelector=f"involvedObject.name={name}")


def _service_faults(api: Api, node: str) -> Iterator[str]:
    """What our own pod on the node says is wrong. Nothing, if the user may not ask it."""
    try:
        pods = pods_on(api, node)
    except ApiFailed:
        return
    if not pods:
        yield f"no pod of vgpu-manager runs on {node}, so no claim is prepared there; is the node labelled?"
    for name, fault in read_faults(api, pods).items():
        yield f"{name.rpartition('/')[2]} on {node} is not ready: {fault}"
