"""Checks of the DaemonSets: whether they have their pods, and on which nodes these are expected."""

from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import obstacle
from vgpu_kubectl.commands.doctor.finding import Finding, note, wrong
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import container_symptoms
from vgpu_kubectl.model.installed.workloads import LABEL, PLUGINS, Installation, services_of
from vgpu_kubectl.model.objects.conditions import find_condition

EFFECTS = {
    "dra-plugin": "pods with GPU claims cannot start",
    "device-plugin": "pods that request nvidia.com/gpu or MIG resources cannot start",
    "monitor": "GPU usage is unknown",
    "mps": "GPUs cannot be shared through MPS",
    "gpu-setup": "MIG instances cannot be created or destroyed, and time slices cannot be set",
    "idle": "the external enforcement library is not installed or updated",
}
"""The effect of a missing container, by its name."""

_STARTUP = timedelta(minutes=5)


def check_daemon_sets(installation: Installation) -> Iterator[Finding]:
    """Reports the DaemonSets that lack pods."""
    if installation.daemon_sets is None:
        yield note("DaemonSets were not checked, because you lack permission to list them")
    for daemon_set in installation.daemon_sets or ():
        name, status = daemon_set["metadata"]["name"], daemon_set.get("status") or {}
        desired, current = status.get("desiredNumberScheduled", 0), status.get("currentNumberScheduled", 0)
        effect = _effect(daemon_set)
        describe = markup(t"`kubectl describe daemonset/{name} -n {installation.namespace}`")
        if not desired:
            selector = format_selector(daemon_set["spec"]["template"]["spec"].get("nodeSelector") or {}) or "none"
            advice = markup(t"compare its node selector ({selector}), affinity and tolerations with the GPU nodes: {describe}")
            # Where MPS is configured without its daemons, device-plugin is not ready.
            yield (note if "mps" in services_of(daemon_set) else wrong)(
                f"the DaemonSet {name} matches no node, so {effect}", advice
            )
        elif current < desired:
            message = f"the DaemonSet {name} has no pod on {desired - current} of its {desired} nodes, so {effect} there"
            yield wrong(message, markup(t"see its Events: {describe}"))


def check_node(installation: Installation, node: Document) -> Iterator[Finding]:
    """Reports the DaemonSets that select this node, but have no pod there. `installation` has only the node's pods."""
    running = {name for pod in installation.pods for name in services_of(pod)}
    schedulable = {**node, "spec": {**node.get("spec", {}), "unschedulable": False, "taints": _own_taints(node)}}
    for daemon_set in installation.daemon_sets or ():
        if running.isdisjoint(services_of(daemon_set)) and obstacle(daemon_set["spec"]["template"], schedulable) is None:
            name = daemon_set["metadata"]["name"]
            advice = markup(t"see its Events: `kubectl describe daemonset/{name} -n {installation.namespace}`")
            yield wrong(f"the DaemonSet {name} has no pod on {node['metadata']['name']}, so {_effect(daemon_set)} there", advice)


def webhook_nodes(pods: Iterable[Document]) -> list[str]:
    """Returns the node of each webhook pod that has one, and is not terminating."""
    replicas = (pod for pod in pods if "webhook" in services_of(pod) and "deletionTimestamp" not in pod["metadata"])
    return [node for pod in replicas if (node := pod["spec"].get("nodeName"))]


def check_drain(pods: Iterable[Document], budget: Document) -> Iterator[Finding]:
    """Reports a PodDisruptionBudget that protects the webhook's only scheduled pod. Call it if that pod's node is cordoned."""
    metadata, nodes = budget["metadata"], webhook_nodes(pods)
    if len(nodes) == 1 and not fields.status(budget).get("disruptionsAllowed"):
        yield wrong(
            f"a drain of {nodes[0]} cannot finish, because the PodDisruptionBudget {metadata['name']} protects the webhook's "
            "last pod, and no other node runs a replica",
            markup(
                t"add or uncordon a node; on a cluster of one node, set the Helm value webhook.replicas=1, or with kustomize run "
                t"`kubectl delete poddisruptionbudget/{metadata['name']} -n {metadata['namespace']}`; new shares are rejected "
                t"until the webhook is back"
            ),
        )


def node_selectors(installation: Installation) -> list[str]:
    """Returns label selectors for the nodes that must run a plugin.

    A site can replace our label. If it selects nodes by affinity or taints, only the DaemonSet's status shows which nodes match.
    """
    templates = [daemon_set["spec"]["template"] for daemon_set in installation.daemon_sets or ()]
    specs = [pod["spec"] for pod in templates or installation.pods if services_of(pod) & PLUGINS]
    if templates and specs:
        specs = [spec for spec in specs if spec.get("nodeSelector") and not spec.get("affinity")]
    elif not any(spec.get("nodeSelector") for spec in specs):
        return [f"{LABEL}=true"]
    selectors = [spec.get("nodeSelector") or {} for spec in specs]
    return sorted(
        {
            format_selector({LABEL: selector[LABEL]} if LABEL in selector else selector)
            for selector in selectors
            if _selects_gpu_nodes(selector)
        }
    )


def is_selected(node: Document, selectors: Iterable[str]) -> bool:
    """Returns whether the node matches one of the `node_selectors`, which have only terms of the form key=value."""
    terms = {f"{key}={value}" for key, value in (node["metadata"].get("labels") or {}).items()}
    return any(terms.issuperset(selector.split(",")) for selector in selectors)


def is_in_rollout(pod: Document, ready: Iterable[Document], *, now: datetime) -> bool:
    """Returns whether this unready pod is starting or terminating normally, while a ready pod does its job."""
    metadata = pod["metadata"]
    since = metadata.get("deletionTimestamp") or metadata.get("creationTimestamp")
    if not since or now - datetime.fromisoformat(since) > _STARTUP:
        return False
    if "deletionTimestamp" not in metadata and container_symptoms(pod):
        return False
    if "webhook" in services_of(pod) and find_condition(pod, "PodScheduled").get("reason") == "Unschedulable":
        return False
    peers = [peer for peer in ready if services_of(peer) & services_of(pod)]
    node = pod["spec"].get("nodeName")
    return any("webhook" in services_of(pod) or node in (None, peer["spec"].get("nodeName")) for peer in peers)


def format_selector(labels: Document) -> str:
    return ",".join(f"{key}={value}" for key, value in sorted(labels.items()))


def _effect(daemon_set: Document) -> str:
    return next((text for service, text in EFFECTS.items() if service in services_of(daemon_set)), "its service is unavailable")


def _own_taints(node: Document) -> list[Document]:
    """Returns the node's taints without those of node conditions, which the DaemonSet controller tolerates by itself."""
    return [taint for taint in fields.sequence(node, "spec", "taints") if not taint["key"].startswith("node.kubernetes.io/")]


def _selects_gpu_nodes(selector: Document) -> bool:
    return bool(selector.keys() - {"kubernetes.io/os", "kubernetes.io/arch"})
