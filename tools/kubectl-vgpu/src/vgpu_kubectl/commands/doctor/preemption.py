"""Checks the holds of preemption, and whether the driver's own pods tolerate them. Pure."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.nodes import untolerated
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, note, wrong
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.installed.workloads import option_of

_REACTION_S = 30
_STALE_S = holds.MAX_HOLD_S + _REACTION_S


def check_holds(nodes: Iterable[Document], *, now: datetime, is_installed: bool) -> Iterator[Finding]:
    """Reports the held nodes. A hold is stale if it is too old, or if nothing of this driver is installed."""
    taints = {node["metadata"]["name"]: taint for node in nodes if (taint := holds.hold_taint(node))}
    ages_s = {name: now.timestamp() - holds.held_since_s(taint) for name, taint in sorted(taints.items())}
    stale = [name for name, age_s in ages_s.items() if age_s > _STALE_S or not is_installed]
    if stale:
        yield wrong(
            f"a preemption has left its taint on these nodes, which keeps new pods off them: {join_names(stale)}",
            markup(
                t"check that the Deployment vgpu-controller runs; if you removed it, run `kubectl taint nodes {' '.join(stale)} "
                t"{holds.KEY}-`"
            ),
        )
    if current := [name for name in ages_s if name not in stale]:
        yield note(f"these nodes accept no other new pod until a preemption is complete: {join_names(current)}")


def preempts(deployment: Document) -> bool:
    """Returns whether the Deployment runs the controller with preemption."""
    return deployment["spec"].get("replicas") != 0 and option_of(deployment, "--preemption", "VGPU_PREEMPTION") == "true"


def waiting_pods(unscheduled: Iterable[Document]) -> set[str]:
    """Returns the UIDs of those unscheduled pods that can still be bound."""
    alive = (pod["metadata"] for pod in unscheduled if not fields.has_terminated(pod))
    return {metadata.get("uid", "") for metadata in alive if "deletionTimestamp" not in metadata}


def check_rules(
    rules: Sequence[holds.HoldRule], waiting: Collection[str] | None, *, now: datetime, has_controller: bool
) -> Iterator[Finding]:
    """Reports the held GPUs. `waiting` is the result of `waiting_pods`, or None if the user cannot list all pods."""

    def is_stale(rule: holds.HoldRule) -> bool:
        return waiting is not None and rule.pod_uid not in waiting and now.timestamp() - rule.since_s > _REACTION_S

    if stale := [rule for rule in rules if not has_controller or is_stale(rule)]:
        cause = "whose pod no longer waits" if has_controller else "that no controller completes"
        yield wrong(
            f"these GPUs get no new pods, because they are held for a preemption {cause}: {_gpus(stale)}",
            markup(
                t"check that the Deployment vgpu-controller runs, and read its log; or release them with "
                t"`kubectl delete devicetaintrules {' '.join(sorted(rule.name for rule in stale))}`"
            ),
        )
    if current := [rule for rule in rules if has_controller and not is_stale(rule)]:
        unknown = "whether their pods still wait was not checked, because you lack permission to list all pods"
        yield note(
            f"these GPUs are held for a pod that preempts others, until those have terminated: {_gpus(current)}",
            unknown if waiting is None else "",
        )


def check_tolerations(workloads: Iterable[Document]) -> Iterator[Finding]:
    """Reports those of the driver's DaemonSets and Deployments that do not tolerate a hold's node taint."""
    taint = [{"key": holds.KEY, "value": "any", "effect": "NoSchedule"}]
    lacking = (
        workload
        for workload in workloads
        if untolerated(taint, fields.sequence(workload, "spec", "template", "spec", "tolerations"))
    )
    if names := sorted(workload["metadata"]["name"] for workload in lacking):
        yield wrong(
            "these workloads do not tolerate the taint of a preemption, so an update during one leaves its node without their "
            f"pods: {join_names(names)}",
            markup(
                t"add {{key: {holds.KEY}, operator: Exists}} to the patch that replaces their tolerations: "
                t"{Link(holds.PAGE)}#other-daemonsets"
            ),
        )


def _gpus(rules: Iterable[holds.HoldRule]) -> str:
    places = {f"{rule.node}/{gpu_number(rule.device)}" if rule.device else rule.node for rule in rules}
    return join_names(sorted(places))
