"""Applies the search limit to claims, with the cluster's devices and classes.

It prevents mistakes, not attacks. It does not see claims from before the first dynamic node or from an outage, the sum of
ResourceClaims that are created after their pod, slow selectors, DeviceTaintRules for single profiles, or other drivers. A
dynamic node that was removed counts until the webhook restarts, because an autoscaler may restore it.
"""

from collections.abc import Mapping
from functools import partial

from vgpu_kube.cluster.kept import reduced_spec
from vgpu_kube.requests.asked import Kind, selectors_of
from vgpu_kube.requests.kinds import read_kinds
from vgpu_kube.requests.placements import STATIC_ONLY
from vgpu_kube.scheduling.extended import extended_claim
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.search.advice import advise, is_admitted
from vgpu_webhook.search.steps import Step, candidates, placements, read_steps

_PAGE = "docs/operate/mig.md#search-limit"


def explain_search(cluster: ClusterView, specs: Mapping[str, Document], *, pod: Document | None = None) -> list[str]:
    """An error if the claims exceed the limit on a node whose placements they match. `specs` are in the pod's order, by name."""
    if not cluster.hardware.dynamic_nodes:
        return []
    steps = steps_of(cluster, specs if pod is None else {**specs, "": extended_claim(pod, cluster.classes)})
    nodes = frozenset(node for node in cluster.hardware.dynamic_nodes if any(placements(step, node) for step in steps))
    if is_admitted(steps, nodes):
        return []
    static = frozenset(device for device in cluster.hardware.devices if device.kind is Kind.MIG and not device.is_placement)
    has_static = any(candidates(option, static) for step in steps if step.request for option in step.options)
    escape = f"; for static MIG devices only, add the selector {STATIC_ONLY}" if has_static else ""
    return [
        "these requests could stall the scheduler, which tries every combination of MIG placements when they do not fit; "
        f"{advise(steps, nodes)}{escape}: {_PAGE}"
    ]


def steps_of(cluster: ClusterView, specs: Mapping[str, Document]) -> tuple[Step, ...]:
    """Returns the search steps of these claims, including the alternatives that components/packing adds."""
    classes = {device_class["metadata"]["name"]: selectors_of(device_class["spec"]) for device_class in cluster.classes}
    steps: list[Step] = []
    for name, written in specs.items():
        spec = reduced_spec(written)
        requests = read_kinds(spec, partial(cluster.classes.get, ""), cluster.hardware.devices)
        steps += read_steps(name, spec, requests, classes, cluster.hardware)
    return tuple(steps)
