"""Interprets the scheduler's message for a pod whose owner can see neither the nodes nor their GPUs. Pure.

Source: Kubernetes, pkg/scheduler/framework: FitError, and the plugins DynamicResources, NodeResourcesFit and TaintToleration.
"""

import re
from collections.abc import Iterator, Sequence

from vgpu_kube import fields
from vgpu_kube.cel import gpu_size
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.scheduling.nodes import untolerated
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.explain.unscheduled.tenant import remedies, rollouts, taints
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView, gpu_requests
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE
from vgpu_kubectl.model.events import NO_ROOM, scheduling_message
from vgpu_kubectl.model.messages.explanation import Explanation, It, Part
from vgpu_kubectl.model.pod_parts import allocation_results
from vgpu_kubectl.output.lists import listed

_NODES = re.compile(r"0/(\d+) nodes are available")
# Only older releases name the taint.
_TAINTED = re.compile(r"(\d+) node\(s\) had untolerated taint(?: \{([^:}]+): ([^}]*)\})?")
_INSUFFICIENT = re.compile(r"Insufficient ([\w./-]*\w)")
_GPU_RESOURCE = re.compile(r"nvidia\.com/|^deviceclass\.resource\.kubernetes\.io/|/.*gpu")
# The scheduler's message is the same for a full GPU and a tainted one.
_TAINTED_DEVICES = (
    "the free GPUs are tainted, for example because they are unhealthy, their node's disk is full or its "
    "device plugin was removed"
)
# The scheduler reports "Insufficient" for a node whose device plugin is full, and for one that lacks the resource.
_UNSERVED = "nothing in the cluster serves that resource"
_CHECK = markup("an administrator can check that with `kubectl vgpu doctor`")
# The message does not name the taint, so a tenant cannot tell a preemption's from a permanent one.
_MAY_BE_HELD = "a preemption taints a node for a while"


def lacks_gpus(pod: Document) -> bool:
    """Returns whether the scheduler has rejected a node for its GPUs. A node without any GPU is rejected in the same way."""
    return NO_ROOM in _message(pod) or any(map(_GPU_RESOURCE.search, _INSUFFICIENT.findall(_message(pod))))


def lacks_node_resources(pod: Document) -> bool:
    """Returns whether the scheduler has rejected a node for its CPU, its memory or its number of pods."""
    return "Too many pods" in _message(pod) or not {"cpu", "memory"}.isdisjoint(_INSUFFICIENT.findall(_message(pod)))


def explain_rejection(pod: Document, claims: Sequence[Document], view: NamespaceView | None) -> list[Part]:
    """Returns the likeliest cause first, or nothing if the scheduler has not tried the pod or has other reasons."""
    message = _message(pod)
    tainted = sum(int(match[0]) for match in _TAINTED.findall(message))
    if tainted and (nodes := _NODES.search(message)) and int(nodes[1]) == tainted:
        return [Explanation("every node has a taint that it does not tolerate", _advise_on_all_taints(pod, view))]
    neighbors = _gpu_neighbors(view) if tainted and view else []
    missing = _missing_tolerations(pod, neighbors) if tainted else []
    if missing and neighbors and all(_lacking(pod, neighbor) for neighbor in neighbors):
        return [
            Explanation(
                It("lacks a toleration that the running GPU pods of its namespace have"), remedies.tolerate(pod, missing, view)
            ),
            *_explain_shortage(pod, claims, view, " on the other nodes"),
        ]
    if missing and not neighbors:
        return [
            *_explain_shortage(pod, claims, view, " on the nodes whose taints it tolerates"),
            Explanation(
                It(f"does not tolerate the taints of {tainted} node{'s' * (tainted > 1)}"), _if_tainted(pod, missing, view)
            ),
        ]
    return list(_explain_shortage(pod, claims, view, ""))


def _message(pod: Document) -> str:
    """Returns the scheduler's message without the part about preemption, which counts the nodes again."""
    return scheduling_message(pod).partition("preemption:")[0]


def _advise_on_all_taints(pod: Document, view: NamespaceView | None) -> Part:
    neighbors = _gpu_neighbors(view) if view else []
    if not any(key for _, key, _ in _TAINTED.findall(_message(pod))) and not all(
        _lacking(pod, neighbor) for neighbor in neighbors
    ):
        return Explanation(
            "its namespace's running GPU pods need no other toleration", _MAY_BE_HELD, "if this lasts, ask an administrator"
        )
    if not (missing := _missing_tolerations(pod, neighbors)):
        return Explanation(_MAY_BE_HELD, "if this lasts, ask an administrator for the taints of the GPU nodes")
    return _if_tainted(pod, missing, view)


def _if_tainted(pod: Document, missing: Sequence[Document], view: NamespaceView | None) -> Explanation:
    condition = f"if this lasts, and the GPU nodes have the taint {missing[0]['key']}, "
    return Explanation(_MAY_BE_HELD, remedies.tolerate(pod, missing, view).after(condition))


def _gpu_neighbors(view: NamespaceView) -> list[Document]:
    """Returns the namespace's pods that have GPUs. They show which tolerations suffice, unless they tolerate every taint."""
    holders = {
        name.get("name")
        for claim in view.claims()
        if allocation_results(claim)
        for name in claim["status"].get("reservedFor") or ()
    }
    scheduled = (pod for pod in view.pods() if pod["spec"].get("nodeName") and not fields.has_terminated(pod))
    with_gpus = (pod for pod in scheduled if pod["metadata"]["name"] in holders or WHOLE_GPU_RESOURCE in pod_requests(pod))
    return [pod for pod in with_gpus if all(toleration.get("key") for toleration in pod["spec"].get("tolerations") or ())]


def _missing_tolerations(pod: Document, neighbors: Sequence[Document]) -> list[Document]:
    """Infers the missing tolerations from the taints that the scheduler names, a neighbor's tolerations, or convention."""
    if named := [(key, value) for _, key, value in _TAINTED.findall(_message(pod)) if key]:
        known = [taints.toleration_for({"key": key, "value": value}) for key, value in named if taints.is_for_workloads(key)]
        return sorted(known, key=lambda toleration: toleration["key"] != WHOLE_GPU_RESOURCE)[:1]
    usual = [taints.toleration_for(taint) for taint in untolerated([taints.USUAL_TAINT], pod["spec"].get("tolerations") or ())]
    return min(filter(None, (_lacking(pod, neighbor) for neighbor in neighbors)), key=len, default=usual)


def _lacking(pod: Document, neighbor: Document) -> list[Document]:
    """Returns the neighbor's tolerations for taints that would exclude the pod."""
    own = pod["spec"].get("tolerations") or ()
    theirs = (
        toleration for toleration in neighbor["spec"].get("tolerations") or () if taints.is_for_workloads(toleration["key"])
    )
    return [
        taints.toleration_for(toleration)
        for toleration in theirs
        if untolerated([{**toleration, "effect": toleration.get("effect") or "NoSchedule"}], own)
    ]


def _explain_shortage(pod: Document, claims: Sequence[Document], view: NamespaceView | None, where: str) -> Iterator[Part]:
    if lacks_gpus(pod):
        if view and (rollout := rollouts.explain_by_requests(pod, claims, view, lacks="room")):
            yield rollout
        other = _TAINTED_DEVICES if NO_ROOM in _message(pod) else _UNSERVED
        yield Explanation(f"{_no_room(pod, claims)}{where}, or {other}", _CHECK)
    if others := [name for name in _INSUFFICIENT.findall(_message(pod)) if not _GPU_RESOURCE.search(name)]:
        yield f"some nodes have too little {listed(others)} for it"


def _no_room(pod: Document, claims: Sequence[Document]) -> str:
    requests = list(gpu_requests([claim for claim in claims if not allocation_results(claim)]))
    resources = [f"{amount} {name}" for name, amount in pod_requests(pod).items() if _GPU_RESOURCE.search(name)]
    if not resources and [(asked.kind, asked.count) for asked in requests] == [(Kind.SHARE, 1)]:
        is_chosen = not all(map(gpu_size.is_own, requests[0].selectors))
        return f"no {'matching ' * is_chosen}GPU has room for {_share(requests[0])}"
    return f"no node has room for {' plus '.join([*map(_devices, requests), *resources]) or 'its claims'}"


def _devices(asked: RequestedDevices) -> str:
    count, plural = asked.count or "all", "s" * (asked.count != 1)
    if asked.kind is Kind.SHARE:
        return f"{count} share{plural} of {_share(asked)}"
    names = {Kind.WHOLE: f"whole GPU{plural}", Kind.MIG: f"MIG device{plural}"}
    return f"{count} {names.get(asked.kind, f'device{plural} of class {asked.device_class}')}"


def _share(asked: RequestedDevices) -> str:
    memory = "all memory" if asked.memory_bytes is None else format_quantity(asked.memory_bytes)
    return f"{memory} and {'all' if asked.cores_percent is None else f'{asked.cores_percent} %'} of the compute"
