"""Examines the GPU nodes for `doctor`: their pods, and the GPUs that these publish or advertise."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import islice

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import Finding, Severity, join_names, note, unchecked, wrong
from vgpu_kubectl.commands.doctor.policy import (
    autoscaler_checks,
    dynamic_mig_checks,
    event_checks,
    node_checks,
    reservation_checks,
    restore_checks,
    scheduler_checks,
    volume_checks,
    webhook_checks,
    workload_checks,
)
from vgpu_kubectl.commands.doctor.policy.neighbors import gpu_stacks
from vgpu_kubectl.installation import removed_plugins
from vgpu_kubectl.installation.readiness import read_pod_faults, read_start_failures
from vgpu_kubectl.installation.reading import on_node, read_installation
from vgpu_kubectl.installation.samples import parse_samples
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import DevicePluginNode, Gpu, read_cluster
from vgpu_kubectl.model.devices.taint_rules import with_taint_rules
from vgpu_kubectl.model.dra_objects import find_taint_rules
from vgpu_kubectl.model.installed.distributions import Distribution, distribution_of
from vgpu_kubectl.model.installed.workloads import PLUGINS, Installation, services_of
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.model.objects.conditions import find_condition
from vgpu_kubectl.model.objects.plugin_resources import Advertised, advertised, resource_in_taint
from vgpu_kubectl.model.services import http_endpoints, is_ready
from vgpu_kubectl.output.prose import as_text
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden, NotFound

_TIMEOUT_S = 5.0
_DEVICES = "vgpu_device_plugin_devices"


def examine_coverage(api: Api, installation: Installation, only: str) -> Iterator[Finding]:
    """Checks whether the nodes that should run a plugin have its pod."""
    services = node_checks.services_by_node(pod for pod in installation.pods if "deletionTimestamp" not in pod["metadata"])
    selectors = workload_checks.node_selectors(installation)
    # The list has no labelSelector, so that other checks reuse it.
    nodes = [api.get(f"/api/v1/nodes/{only}")] if only else api.list_all("nodes") if selectors else ()
    expected = {node for node, names in services.items() if node and names & PLUGINS}
    with_plugin = {}
    distributions = {}
    for node in nodes:
        distributions[node["metadata"]["name"]] = distribution_of(node)
        if workload_checks.is_selected(node, selectors):
            expected.add(node["metadata"]["name"])
        elif resources := gpu_stacks.plugin_resources(node):
            with_plugin[node["metadata"]["name"]] = resources
    if only:
        yield from workload_checks.check_node(installation, api.get(f"/api/v1/nodes/{only}"))
    if expected:
        others = len(with_plugin.keys() - expected)
        findings = node_checks.check_services(services, expected, namespace=installation.namespace, others=others)
        yield from (_with_selectors(finding, installation) for finding in findings)
        yield from _examine_components(installation, {node: distributions[node] for node in expected & distributions.keys()})
    else:
        unselected = node_checks.report_unselected(selectors, only, namespace=installation.namespace)
        yield node_checks.report_outside(only, with_plugin.get(only, ()), unselected) if only else unselected


def examine_pods(api: Api, installation: Installation) -> Iterator[Finding]:
    """Checks whether the driver's pods are ready, and reports the reason if they are not."""
    ready = [pod for pod in installation.pods if is_ready(pod) and "deletionTimestamp" not in pod["metadata"]]
    unready = {pod["metadata"]["name"]: pod for pod in installation.pods if not is_ready(pod)}
    unreachable = _unreachable(api, {pod["spec"].get("nodeName", "") for pod in unready.values()})
    yield from node_checks.check_reachability(unreachable)
    unready = {name: pod for name, pod in unready.items() if pod["spec"].get("nodeName") not in unreachable}
    rolling = [name for name, pod in unready.items() if workload_checks.is_in_rollout(pod, ready, now=api.now())]
    if rolling:
        failures = read_start_failures(api, (unready[name] for name in rolling))
        names = [markup(t"{name} ({as_text(failures[name].explanation)})") if name in failures else name for name in rolling]
        yield note(markup(t"these pods are starting or terminating beside a ready one: {join_names(names)}"))
    if installation.pods:
        faults = read_pod_faults(api, {name: pod for name, pod in unready.items() if name not in rolling})
        yield from node_checks.check_readiness({place: as_text(fault.explanation) for place, fault in faults.items()})
    if unready:
        events = api.list_all("events", namespace=installation.namespace, fieldSelector="reason=FailedMount")
        yield from volume_checks.check_volumes(installation.pods, events, _read_distributions(api))
    with suppress(Forbidden, NotFound):
        yield from _examine_drain(api, installation)


def examine_gpus(api: Api, installation: Installation, only: str) -> Iterator[Finding]:
    """Checks that each node publishes or advertises healthy GPUs. Where both plugins run, one of them may have all GPUs."""
    services = node_checks.services_by_node(pod for pod in installation.pods if pod["spec"].get("nodeName"))
    with_dra, with_plugin = ({node for node in services if name in services[node]} for name in ("dra-plugin", "device-plugin"))
    rules = find_taint_rules(api) if with_dra else []
    gpus = with_taint_rules(read_cluster(_slices(api, only), ()), rules).gpus if with_dra else ()
    beside_other_plugins = [gpu for gpu in gpus if gpu.node not in with_plugin]
    leaving = _find_leaving_plugins(api, beside_other_plugins)
    stopped = [] if leaving else _find_stopped_plugins(api, beside_other_plugins, only)
    # A pod that has not started has no log, and `examine_pods` reports it.
    started = node_checks.services_by_node(pod for pod in installation.pods if fields.phase(pod) != "Pending")
    publishing = {node for node in with_dra - with_plugin if "dra-plugin" in started.get(node, ())}
    for finding in node_checks.check_gpus(gpus, publishing, [*stopped, *leaving]):
        yield unchecked("DeviceTaintRules") if rules is None and finding.verdict is Severity.GOOD else finding
    yield from map(gpu_stacks.report_leaving_plugin, leaving)
    yield from (wrong(fact, as_text(remedy)) for fact, remedy in removed_plugins.explain(stopped, hidden=api.hidden))
    if without_pod := {gpu.node for gpu in gpus} - with_dra:
        yield from restore_checks.check_missing_nodes(without_pod - {node["metadata"]["name"] for node in api.list_all("nodes")})
    serving = {"dra-plugin": {gpu.node for gpu in gpus}}
    if with_plugin:
        nodes = [api.get(f"/api/v1/nodes/{only}")] if only else api.list_all("nodes")
        by_node = {
            name: advertised(node) for node in nodes if "device-plugin" in started.get(name := node["metadata"]["name"], ())
        }
        by_node |= api.run_concurrently(
            lambda node: _without_stale_resources(api, installation, node, by_node[node]), by_node, within_s=2 * _TIMEOUT_S
        )
        yield from node_checks.check_resources(by_node, published=serving["dra-plugin"])
        serving["device-plugin"] = {node for node, resources in by_node.items() if resources}
    yield from node_checks.check_default_runtime(installation.pods, serving)


def examine_dynamic_mig(api: Api, installation: Installation, only: str, obstacles: Mapping[str, str]) -> Iterator[Finding]:
    gpus = read_cluster(_slices(api, only), ()).gpus
    return dynamic_mig_checks.check_nodes(gpus, node_checks.services_by_node(installation.pods), obstacles)


def _examine_components(installation: Installation, distributions: Mapping[str, Distribution]) -> Iterator[Finding]:
    """Checks the DaemonSets rather than their pods where it can: OpenShift creates no pod without our component."""
    templates = [daemon_set["spec"]["template"] for daemon_set in installation.daemon_sets or ()]
    specs = [pod["spec"] for pod in templates or installation.pods if services_of(pod) & PLUGINS]
    working = {pod["spec"].get("nodeName") for pod in installation.pods if services_of(pod) & PLUGINS and is_ready(pod)}
    return volume_checks.check_components(specs, {node: found for node, found in distributions.items() if node not in working})


def _read_distributions(api: Api) -> dict[str, Distribution]:
    with suppress(Forbidden):
        return {node["metadata"]["name"]: distribution_of(node) for node in api.list_all("nodes")}
    return {}


def _examine_drain(api: Api, installation: Installation) -> Iterator[Finding]:
    """Checks whether the webhook's last replica keeps a cordoned node from being drained."""
    if len(hosts := workload_checks.webhook_nodes(installation.pods)) != 1:
        return
    if fields.mapping(api.get(f"/api/v1/nodes/{hosts[0]}"), "spec").get("unschedulable"):
        pods = read_installation(api).pods if installation.namespace_pods is None else installation.pods
        budget = api.get(f"/apis/policy/v1/namespaces/{installation.namespace}/poddisruptionbudgets/{webhook_checks.NAME}")
        yield from workload_checks.check_drain(pods, budget)


def _find_leaving_plugins(api: Api, gpus: Sequence[Gpu]) -> list[DevicePluginNode]:
    """Returns the device plugins that the driver is about to replace on a cluster of one node, while it has no claims yet.

    There the driver is installed first. kubelet reports a plugin's capacity until five minutes after it has stopped.
    """
    resources = {resource for gpu in gpus for taint in gpu.taints if (resource := resource_in_taint(taint))}
    with suppress(Forbidden):
        if not resources or len(nodes := list(islice(api.list_all("nodes"), 2))) != 1:
            return []
        if any(scheduler_checks.is_our_claim(claim) for claim in api.list_all("resourceclaims")):
            return []
        return [
            DevicePluginNode(node=nodes[0]["metadata"]["name"], resource=name, count=devices.healthy)
            for name, devices in advertised(nodes[0]).items()
            if name in resources and devices.healthy + devices.unhealthy
        ]
    return []


def _find_stopped_plugins(api: Api, gpus: Sequence[Gpu], only: str) -> list[DevicePluginNode]:
    """Returns the stopped device plugins for which GPUs are tainted. It lists pods only if a taint names a device plugin."""
    with suppress(Forbidden):
        if any(resource_in_taint(taint) for gpu in gpus for taint in gpu.taints):
            nodes = [api.get(f"/api/v1/nodes/{only}")] if only else api.list_all("nodes")
            cluster = read_cluster(_slices(api, only), (), nodes, api.list_everywhere("pods", **on_node(only)))
            return removed_plugins.find_stopped(replace(cluster, gpus=tuple(gpus)))
    return []


def _unreachable(api: Api, names: Collection[str]) -> set[str]:
    """Returns those of the nodes that are known to be unreachable."""
    with suppress(Forbidden):
        nodes = (node for node in (api.list_all("nodes") if names else ()) if node["metadata"]["name"] in names)
        return {node["metadata"]["name"] for node in nodes if find_condition(node, "Ready").get("status") == "Unknown"}
    return set()


def _with_selectors(finding: Finding, installation: Installation) -> Finding:
    """Adds the DaemonSets' node selectors to a failure's advice. A component such as gpu-operator can require more labels."""
    plugins = [daemon_set for daemon_set in installation.daemon_sets or () if services_of(daemon_set) & PLUGINS]
    selectors = {
        daemon_set["metadata"]["name"]: daemon_set["spec"]["template"]["spec"].get("nodeSelector") or {} for daemon_set in plugins
    }
    needs = [
        f"{name} needs the labels {workload_checks.format_selector(selector)}"
        for name, selector in selectors.items()
        if len(selector) > 1
    ]
    return replace(finding, advice=Explanation(finding.advice, *needs)) if finding.verdict is Severity.WRONG else finding


def examine_current_events(
    api: Api, only: str, installation: Installation | None, solved: Mapping[str, Collection[str]]
) -> Iterator[Finding]:
    """Reports dra-plugin's warnings about nodes, unless they are resolved. Three reasons have checks of their own."""
    warnings = read_node_warnings(api, only)
    pods = [pod for pod in installation.pods if "dra-plugin" in services_of(pod)] if installation else []
    for reason in sorted(reservation_checks.ADVICE_BY_REASON.keys() & {event["reason"] for event in warnings}):
        with_ends = event_checks.drop_of_earlier_processes(_list_node_events(api, only, f"reason={reason}"), pods)
        yield from reservation_checks.check_still_in_use(with_ends, now=api.now())
    checked = (autoscaler_checks.TAINT_KEPT_REASON, *reservation_checks.ADVICE_BY_REASON)
    events: Iterable[Document] = [event for event in warnings if event["reason"] not in checked]
    if installation:
        events = event_checks.drop_resolved_by_pods(events, pods, solved)
    yield from node_checks.report_events(events)


def read_node_warnings(api: Api, only: str) -> list[Document]:
    events = _list_node_events(api, only, "type=Warning")
    with suppress(Forbidden):
        return list(event_checks.drop_resolved_by_slices(events, list(_slices(api, only) if events else ())))
    return events


def _list_node_events(api: Api, only: str, condition: str) -> list[Document]:
    selector = f"involvedObject.kind=Node,{condition},reportingComponent=vgpu-dra-plugin"
    if only:
        selector += f",involvedObject.name={only}"
    return list(api.list_all("events", namespace="default", fieldSelector=selector))


def _slices(api: Api, only: str) -> Iterable[Document]:
    with suppress(NotFound):  # the cluster does not serve DRA
        yield from api.list_all("resourceslices", **on_node(only))


def _without_stale_resources(
    api: Api, installation: Installation, node: str, resources: dict[str, Advertised]
) -> dict[str, Advertised]:
    """Omits resources of an earlier configuration. For five minutes, kubelet keeps reporting their devices as unhealthy."""
    if all(devices.healthy for devices in resources.values()):
        return resources
    pods = [pod for pod in installation.pods if pod["spec"].get("nodeName") == node and is_ready(pod)]
    for path in (path for pod in pods for name, path in http_endpoints(pod, "/metrics") if name == "device-plugin"):
        with suppress(ApiFailed):
            samples = parse_samples(api.read(path, timeout_s=_TIMEOUT_S), _DEVICES)[_DEVICES]
            served = {sample.labels.get("resource") for sample in samples}
            return {name: devices for name, devices in resources.items() if devices.healthy or name in served}
    return resources
