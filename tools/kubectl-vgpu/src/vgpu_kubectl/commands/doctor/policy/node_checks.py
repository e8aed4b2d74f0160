"""Checks of the nodes: whether our services run there, what they report, and which GPUs are unschedulable."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.advice.risks import SECOND_STACK
from vgpu_kubectl.commands.doctor.finding import Finding, good, join_names, note, wrong
from vgpu_kubectl.installation.taints import advice_for
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import DevicePluginNode, Gpu
from vgpu_kubectl.model.documents import HELD, NodeResources
from vgpu_kubectl.model.events import NO_MODULE, explain_known_messages, last_seen
from vgpu_kubectl.model.installed.workloads import PLUGINS, services_of
from vgpu_kubectl.model.messages.explanation import add_component
from vgpu_kubectl.model.objects.conditions import is_true
from vgpu_kubectl.model.objects.plugin_resources import resource_in_taint
from vgpu_state import driver

ALL_READY = good("all vgpu-manager services are ready")
_MONITOR = "monitor"


def services_by_node(pods: Iterable[Document]) -> dict[str, set[str]]:
    """Returns the containers of our pods on each node, such as "dra-plugin", whether they are ready or not."""
    services: defaultdict[str, set[str]] = defaultdict(set)
    for pod in pods:
        services[pod["spec"].get("nodeName", "")] |= services_of(pod)
    return dict(services)


def nodes_with(service: str, pods: Iterable[Document]) -> set[str]:
    """Returns the nodes on which one of our pods has this container."""
    return {node for node, services in services_by_node(pods).items() if service in services}


def report_outside(node: str, resources: Collection[str], unselected: Finding) -> Finding:
    """Returns the finding for a node outside the pool. `resources` are those of its device plugin."""
    if resources:
        return good(f"node {node} is outside the pool, and a device plugin advertises its GPUs as {join_names(list(resources))}")
    return note(unselected.said, unselected.advice)


def report_unselected(selectors: Sequence[str], node: str, *, namespace: str) -> Finding:
    """Returns the finding for DaemonSets that select no node, or not the named one.

    There are no `selectors` if they select nodes by affinity or tolerations.
    """
    label = " or ".join(selectors)
    selector = f"the node selector {label}" if label else "the affinity and tolerations of the DaemonSets"
    message = f"node {node} does not match {selector}" if node else f"no node matches {selector}"
    labels = next(iter(selectors), "").replace(",", " ")
    advice = markup(t"{SECOND_STACK}: `kubectl label node {node or 'NODE'} {labels}`, for each GPU node")
    describe = markup(t"see `kubectl describe daemonset -n {namespace}`")
    return wrong(f"{message}, so vgpu-manager serves no GPUs there", advice if label else describe)


def check_services(
    services: Mapping[str, Collection[str]], labelled: Collection[str], *, namespace: str, others: int
) -> Iterator[Finding]:
    """Checks whether each node that the DaemonSets select has our services. `others` counts the nodes of other device plugins."""
    bare = [node for node in sorted(labelled) if PLUGINS.isdisjoint(services.get(node, ()))]
    if bare:
        yield wrong(
            f"these GPU nodes have no vgpu-manager pod, so GPU pods cannot start there: {join_names(bare)}",
            markup(t"see `kubectl describe daemonset -n {namespace}`"),
        )
    else:
        outside = f"; other GPU nodes have a device plugin ({others})" if others else ""
        yield good(f"each node of the pool has a vgpu-manager pod ({len(labelled)}){outside}")
    unwatched = [node for node in sorted(labelled) if _MONITOR not in services.get(node, ())]
    if unwatched:
        yield note(f"GPU usage is unknown on {join_names(unwatched)}", add_component("monitor"))


def check_reachability(unreachable: Collection[str]) -> Iterator[Finding]:
    """Reports the nodes whose kubelet has stopped sending heartbeats."""
    if unreachable:
        yield wrong(
            f"these nodes are unreachable, so the state of their vgpu-manager pods is unknown: {join_names(sorted(unreachable))}",
            "restore the machine and its kubelet; if it is gone for good, delete the Node to release its pods and claims",
        )


def check_readiness(faults: Mapping[tuple[str, str], str]) -> Iterator[Finding]:
    """Reports the services that are not ready.

    `faults` is keyed by node and service. Nodes with the same fault share a finding.
    """
    if not faults:
        yield ALL_READY
    nodes: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for (node, service), fault in sorted(faults.items()):
        nodes[service, fault].append(node)
    for (service, fault), where in nodes.items():
        general = markup("follow the message, or look it up in docs/operate/troubleshooting.md")
        advice = NO_MODULE if NO_MODULE in explain_known_messages([fault]) else general
        yield wrong(f"{service} on {join_names(where)} is not ready: {fault}", advice)


def check_resources(nodes: NodeResources, *, published: Collection[str]) -> Iterator[Finding]:
    """Checks whether the nodes with device-plugin advertise healthy devices.

    A node in `published` need not advertise any, because dra-plugin may have all its GPUs.
    """
    if silent := sorted(node for node, resources in nodes.items() if not resources and node not in published):
        message = f"device-plugin advertises no GPU on {join_names(silent)}, so no GPU pod is scheduled there"
        yield wrong(message, markup("check its log, its configuration and VGPU_DEVICE_PLUGIN_GPUS: docs/use/device-plugin.md"))
    rows = [(node, name, devices) for node, resources in sorted(nodes.items()) for name, devices in resources.items()]
    if unhealthy := [
        f"{devices.unhealthy} of {sum(devices)} {name} on {node}" for node, name, devices in rows if devices.unhealthy
    ]:
        advice = markup("device-plugin's log has the reason; for a failed GPU see docs/operate/gpu-health.md")
        yield wrong(f"these devices are unhealthy, and get no new pods: {join_names(unhealthy)}", advice)
    elif rows:
        yield good(f"all devices of device-plugin are healthy ({sum(devices.healthy for _, _, devices in rows)})")


def check_gpus(gpus: Collection[Gpu], serving: Iterable[str], stopped: Iterable[DevicePluginNode]) -> Iterator[Finding]:
    """Checks that the nodes in `serving` publish GPUs, and reports tainted GPUs, unless a `stopped` plugin is the cause.

    Holds of preemption have a check of their own.
    """
    silent = sorted(set(serving) - {gpu.node for gpu in gpus})
    if silent:
        advice = markup("check the dra-plugin log on that node; `kubectl get resourceslices` shows what is published")
        yield wrong(f"dra-plugin publishes no GPU on {join_names(silent)}", advice)
    tainted: defaultdict[str, list[str]] = defaultdict(list)
    explained = {(plugin.node, plugin.resource) for plugin in stopped}
    for gpu in gpus:
        for taint in (taint for taint in gpu.taints if (gpu.node, resource_in_taint(taint)) not in explained):
            tainted[taint].append(f"{gpu.node}/{gpu.number}")
    for taint, places in sorted(item for item in tainted.items() if item[0] != HELD):
        yield wrong(f"these GPUs are unschedulable ({taint}): {join_names(places)}", advice_for(taint))
    if gpus and not tainted and not explained:
        yield good(f"all published GPUs are schedulable ({len(gpus)}), and no other GPU stack advertises them")


def check_default_runtime(pods: Iterable[Document], serving: Mapping[str, Collection[str]]) -> Iterator[Finding]:
    """Reports the nodes on which any pod can get all GPUs. `serving` has, for each plugin, the nodes where it has found GPUs.

    The API does not show a node's default runtime, but our own pod does. If it has no RuntimeClass and no privileges, only its
    NVIDIA_VISIBLE_DEVICES can have given it the GPUs, and any other pod or image can set that too. nri-plugin prevents that.
    """
    pods = list(pods)
    protected = {pod["spec"].get("nodeName") for pod in pods if "nri-plugin" in services_of(pod)}
    nodes = {
        pod["spec"]["nodeName"]
        for pod in pods
        if not pod["spec"].get("runtimeClassName") and is_true(pod, "Ready")
        for container in pod["spec"]["containers"]
        if pod["spec"].get("nodeName") in serving.get(container["name"], ())
        and {"name": "NVIDIA_VISIBLE_DEVICES", "value": "all"} in (container.get("env") or ())
        and not fields.mapping(container, "securityContext").get("privileged")
    } - protected
    if nodes:
        yield note(
            f"NVIDIA's runtime is the default runtime on {join_names(sorted(nodes))}, so a pod whose image sets "
            "NVIDIA_VISIBLE_DEVICES=all, as CUDA images do, gets all GPUs there without a claim and without limits",
            markup(
                "have the runtime ignore that variable in unprivileged containers: docs/operate/security.md#gpus-without-a-claim"
            ),
        )


def nodes_with_shares(slices: Iterable[Document]) -> set[str]:
    """Returns the nodes that can enforce limits now. The others taint their shares, or do not publish them."""
    return {
        spec.get("nodeName", "")
        for spec in (resource_slice["spec"] for resource_slice in slices if resource_slice["spec"].get("driver") == driver.NAME)
        for device in spec.get("devices") or ()
        if device["name"].startswith("vgpu-")
        and all(taint["key"] != f"{driver.NAME}/limits-not-kept" for taint in device.get("taints") or ())
    }


def nodes_with_writable_disks(slices: Iterable[Document]) -> set[str]:
    """Returns the nodes that can prepare claims now. The others taint their devices, or do not publish them."""
    return {
        spec.get("nodeName", "")
        for spec in (resource_slice["spec"] for resource_slice in slices if resource_slice["spec"].get("driver") == driver.NAME)
        for device in spec.get("devices") or ()
        if device["name"] != driver.HOTPLUG_DEVICE
        and all(taint["key"] != driver.DISK_TAINT for taint in device.get("taints") or ())
    }


def report_events(events: Iterable[Document]) -> Iterator[Finding]:
    """Reports the newest Event of each node and reason. The note has its time, because the cause may be resolved."""
    newest = {(event["involvedObject"]["name"], event["reason"]): event for event in sorted(events, key=last_seen)}
    for (node, reason), event in sorted(newest.items()):
        moment = f" at {last_seen(event)}" if last_seen(event) else ""
        yield note(f"node {node} reported {reason}{moment}: {event.get('message', '').strip()}")
