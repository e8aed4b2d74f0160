"""`kubectl vgpu why`: why a pod waits for a GPU or does not start, and what to change."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence

from vgpu_kube.extension import target_of_claim
from vgpu_kube.scheduling.claims import allocation_of
from vgpu_kubectl.api import Api
from vgpu_kubectl.cluster import Object
from vgpu_kubectl.commands.answer import Answer
from vgpu_kubectl.errors import ApiFailed, NotFound
from vgpu_kubectl.pod_parts import claim_names
from vgpu_kubectl.services import pods_on, read_faults
from vgpu_kubectl.why.pending import Verdict, judge_pending
from vgpu_kubectl.why.reading import find_snapshot
from vgpu_kubectl.why.snapshot import full_name
from vgpu_kubectl.why.told import (
    container_troubles,
    current_events,
    explain_release,
    latest_warnings,
    meanings,
    scheduling_condition,
)


def why(options: argparse.Namespace, api: Api) -> Answer:
    """The reasons, a sentence each, with what Kubernetes itself says at the end."""
    name = options.pod
    pod = api.get_mine("pods", name)
    node, phase = pod["spec"].get("nodeName"), (pod.get("status") or {}).get("phase")
    events = list(_events_of(name, api))
    claims, missing = _read_claims(pod, api)
    companion = list(_as_companion(pod, claims, api))
    document = {"phase": phase, "node": node}
    if phase in ("Succeeded", "Failed"):
        reasons = [f"it is not pending: it has terminated ({phase})"]
    elif companion and "deletionTimestamp" in pod["metadata"]:
        reasons = list(_service_faults(api, node)) if node else []
    elif node:
        reasons = _bypassed_scheduler(pod, claims) or _not_started(pod, events, api)
    else:
        verdict = judge_pending(pod, claims, find_snapshot(api))
        reasons = _not_scheduled(pod, events, verdict, missing)
        document = {**document, "fits": verdict.fits, "fits_without": verdict.fits_without}
    reasons = [*companion, *reasons]
    return Answer(document={**document, "reasons": reasons}, shown=[f"* {reason}" for reason in reasons])


def _as_companion(pod: Object, claims: Sequence[Object], api: Api) -> Iterator[str]:
    """Whom the pod's extensions are for, and what their release waits for."""
    for claim in claims:
        if target := target_of_claim(claim):
            yield f"it is a companion pod, which reserves a share for container {target.container} of pod {target.pod.name}"
            if "deletionTimestamp" in pod["metadata"] and allocation_of(claim):
                yield from explain_release(full_name(claim), _events_of(target.pod.name, api))


def _not_started(pod: Object, events: Sequence[Object], api: Api) -> list[str]:
    """Why a pod that has a node does not run there."""
    troubles = list(container_troubles(pod))
    if pod["status"].get("phase") == "Running" and not troubles:
        return [f"it is not pending: it is running on {pod['spec']['nodeName']}"]
    of_claims = [event for claim in claim_names(pod).values() if claim for event in _events_of(claim, api)]
    told = [f"Kubernetes reports: {warning}" for warning in latest_warnings(current_events(pod, [*events, *of_claims]))]
    faults = list(_service_faults(api, pod["spec"]["nodeName"])) if claim_names(pod) else []
    found = [*troubles, *told, *meanings([*troubles, *told]), *faults]
    return found or [f"it is scheduled to {pod['spec']['nodeName']}, and nothing is known to block it; it may start any moment"]


def _bypassed_scheduler(pod: Object, claims: Sequence[Object]) -> list[str]:
    waiting = [one for one in claims if (one.get("metadata") or {}).get("name") and not allocation_of(one)]
    if not waiting or "deletionTimestamp" in pod["metadata"]:
        return []
    return [
        f"its ResourceClaim {waiting[0]['metadata']['name']} is not allocated, because spec.nodeName bypasses the scheduler; "
        "recreate the pod with a nodeSelector instead"
    ]


def _not_scheduled(pod: Object, events: Sequence[Object], verdict: Verdict, missing: Sequence[str]) -> list[str]:
    """Events expire, but the pod's condition keeps the scheduler's message."""
    condition = scheduling_condition(pod) or {}
    told = latest_warnings(current_events(pod, events)) or ([condition["message"]] if condition.get("message") else [])
    found = [*verdict.reasons, *missing, *meanings(told), *(f"Kubernetes reports: {one}" for one in told)]
    return found or ["nothing is known to block it; if it stays Pending, check that kube-scheduler is running"]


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
