"""Checks of the nodes: whether our services run there, what they say, and which GPUs get no new pods."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from vgpu_kubectl.cluster import Gpu, Object
from vgpu_kubectl.doctor.finding import Finding, good, named, note, wrong

LABEL = "manager.nvidia.com/vgpu"
_GIVING = ("dra-plugin", "device-plugin")  # without one of them, a node offers no GPUs
_MONITOR = "monitor"
_TAINT_ADVICE = {
    "limits-not-kept": "install what the node lacks: docs/operate/enforcement-library.md",
    "other-gpu-stack": "remove the other GPU stack from the node, or give it other GPUs: docs/migrate/coexistence.md",
}
_ILL = "reset or replace the GPU: docs/operate/gpu-health.md"


def services_by_node(pods: Iterable[Object]) -> dict[str, set[str]]:
    """The containers of our pods on each node, such as "dra-plugin", whether they are ready or not."""
    found: defaultdict[str, set[str]] = defaultdict(set)
    for pod in pods:
        found[pod["spec"].get("nodeName", "")] |= {container["name"] for container in pod["spec"]["containers"]}
    return dict(found)


def check_services(services: Mapping[str, Collection[str]], labelled: Collection[str]) -> Iterator[Finding]:
    """Whether each node with our label has our services."""
    if not labelled:
        yield wrong(
            f"no node has the label {LABEL}=true, so none shares its GPUs",
            f"kubectl label node NODE {LABEL}=true, for each GPU node",
        )
        return
    bare = [node for node in sorted(labelled) if not any(one in services.get(node, ()) for one in _GIVING)]
    if bare:
        yield wrong(
            f"these nodes have the label {LABEL}, but no vgpu-manager pod: {named(bare)}",
            "see `kubectl describe daemonset -n vgpu-manager`; with components/gpu-operator the node also needs the label "
            "nvidia.com/gpu.deploy.client=true",
        )
    else:
        yield good(f"each node with the label {LABEL} has a vgpu-manager pod ({len(labelled)})")
    unwatched = [node for node in sorted(labelled) if _MONITOR not in services.get(node, ())]
    if unwatched:
        yield note(f"GPU usage is unknown on {named(unwatched)}", "add components/monitor to the installation")


def check_readiness(faults: Mapping[tuple[str, str], str]) -> Iterator[Finding]:
    """What the services that are not ready say, by node and service. The same fault of many nodes is told once."""
    if not faults:
        yield good("all vgpu-manager services are ready")
    nodes: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for (node, service), fault in sorted(faults.items()):
        nodes[service, fault].append(node)
    for (service, fault), where in nodes.items():
        advice = "follow the message, or look it up in docs/operate/troubleshooting.md"
        yield wrong(f"{service} on {named(where)} is not ready: {fault}", advice)


def check_gpus(gpus: Collection[Gpu], serving: Iterable[str]) -> Iterator[Finding]:
    """Whether the nodes where dra-plugin runs have published GPUs, and which of these get no new pods."""
    silent = sorted(set(serving) - {gpu.node for gpu in gpus})
    if silent:
        advice = "check the dra-plugin log on that node; `kubectl get resourceslices` shows what is published"
        yield wrong(f"dra-plugin publishes no GPU on {named(silent)}", advice)
    tainted: defaultdict[str, list[str]] = defaultdict(list)
    for gpu in gpus:
        for taint in gpu.taints:
            tainted[taint].append(f"{gpu.node}/{gpu.number}")
    for taint, places in sorted(tainted.items()):
        yield wrong(f"these GPUs are unschedulable ({taint}): {named(places)}", _TAINT_ADVICE.get(taint.partition(" ")[0], _ILL))
    if gpus and not tainted:
        yield good(f"all GPUs are schedulable ({len(gpus)}), and no other GPU stack advertises them")


def tell_events(events: Iterable[Object]) -> Iterator[Finding]:
    """What dra-plugin has told lately about nodes. It may be over."""
    newest = {(event["involvedObject"]["name"], event["reason"]): event for event in events}
    for (node, reason), event in sorted(newest.items()):
        yield note(f"node {node} has the Event {reason}: {event.get('message', '').strip()}")
