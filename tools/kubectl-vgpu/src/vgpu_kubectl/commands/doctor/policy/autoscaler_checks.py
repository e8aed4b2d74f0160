"""Checks for what misleads an autoscaler: the provider's GPU label, the startup taint, and nvidia.com/gpu through DRA. Pure.

Source: Cluster Autoscaler 1.36.1, processors/customresources/gpu_processor.go, utils/gpu/gpu.go and each provider's GPULabel.
Its release 1.37.0, simulator/clustersnapshot/predicate. Karpenter 1.14.1, nodeclaim/lifecycle/initialization.go.
GKE's own autoscaler, GoogleCloudPlatform/cluster-autoscaler 7d25050, has no exemption that works for this driver.

Cluster Autoscaler ignores DeviceTaintRules. It applies its scale-down threshold for GPUs only to nodes with the GPU label or
nvidia.com/gpu, and keeps the node of a resized pod.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import has_startup_taint, untolerated
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, note, wrong
from vgpu_kubectl.commands.doctor.policy.node_checks import services_by_node
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import last_seen, written_at
from vgpu_kubectl.model.installed.workloads import Installation, option_of, services_of
from vgpu_kubectl.model.messages.explanation import REINSTALL, Explanation, Part, add_component
from vgpu_kubectl.model.objects.conditions import find_condition
from vgpu_kubectl.output.commands import DELETE_TIMEOUT
from vgpu_state.driver import STARTUP_TAINT

TAINT_KEPT_REASON = "VgpuStartupTaintKept"
POLICY = "vgpu-manager-startup-taint"
NO_POLICY = wrong(f"the admission policy {POLICY} is missing, so dra-plugin's token can change any Node", REINSTALL)

_PAGE = markup("docs/operate/autoscaling.md")
_GCE_LABEL, _GCE_EXEMPTION = "cloud.google.com/gke-accelerator", "cloud.google.com/gke-gpu-dra-driver"
_AZURE_LABEL = "kubernetes.azure.com/accelerator"
_GKE_POOL = "cloud.google.com/gke-nodepool"
_FIXED_POOL = markup(
    t"an equal minimum and maximum; keep it at three nodes or below 45 % of the cluster, above which unready nodes stop all "
    t"scaling: {_PAGE}#gke-and-aks"
)
_SCALE_SET_NODE = re.compile(r"(aks-.+-vmss)\w{6}")
_GPU_LABELS = (
    *(_GCE_LABEL, "k8s.amazonaws.com/accelerator", _AZURE_LABEL, "cluster-api/accelerator"),
    *("aliyun.accelerator/nvidia_name", "baidu/nvidia_name", "bke.bizflycloud.vn/gpu-node", "cherryservers.com/gpu"),
    *("civo.com/gpu-node", "cloud.brightbox.com/gpu-node", "cloud.digitalocean.com/gpu-node", "hcloud/gpu-node"),
    *("cloud.tencent.com/tke-accelerator", "k8s.scw.cloud/gpu", "magnum.openstack.org/gpu", "node.kubernetes.ovhcloud.com/gpu"),
)
_GPU_RESOURCES = ("nvidia.com/gpu", "amd.com/gpu", "gpu.intel.com/xe", "habana.ai/gaudi", "microsoft.com/directx")
_STARTUP = timedelta(minutes=10)  # the autoscaler waits for 15
_CURRENT = timedelta(minutes=10)  # dra-plugin repeats its Event every five


class _LabelEffect(NamedTuple):
    """What else a GPU label does with one provider's autoscaler, and the remedy.

    `is_avoidable` is False if the user may already have done all that is possible.
    """

    more: str
    remedy: str
    is_avoidable: bool


def misleading_label(node: Document) -> str | None:
    """Returns the provider's GPU label, if the autoscaler waits for a GPU resource that this node does not have."""
    labels, allocatable = fields.labels(node), fields.mapping(node, "status", "allocatable")
    if any(allocatable.get(name, "0") != "0" for name in _GPU_RESOURCES):
        return None
    exempt = _GCE_LABEL if labels.get(_GCE_EXEMPTION) == "true" and _GKE_POOL not in labels else None
    return next((label for label in _GPU_LABELS if label in labels and label != exempt), None)


def check_labels(nodes: Iterable[Document], *, has_autoscaler: bool, status: str) -> Iterator[Finding]:
    """Reports misleading GPU labels on nodes that run dra-plugin. `status` is the text of the autoscaler's status ConfigMap.

    They are only a note if no autoscaler was found, because a provider may run it outside the cluster. They are also a note where
    the provider keeps the label, and nothing more can be done.
    """
    groups: defaultdict[tuple[str, _LabelEffect], list[str]] = defaultdict(list)
    for node in nodes:
        if label := misleading_label(node):
            groups[label, _effect_of_label(node, label, status)].append(node["metadata"]["name"])
    for (label, effect), names in sorted(groups.items()):
        message = (
            f"these nodes have the label {label} but no nvidia.com/gpu, so Cluster Autoscaler counts them as unready and can "
            f"remove them while they are in use{effect.more}: {join_names(sorted(names))}"
        )
        if not has_autoscaler:
            yield note(message, markup(t"if you use Cluster Autoscaler, {effect.remedy}"))
        else:
            yield (wrong if effect.is_avoidable else note)(message, effect.remedy)


def check_plain_pods(classes: Iterable[Document]) -> Iterator[Finding]:
    """Reports that DRA serves nvidia.com/gpu, in a cluster with Cluster Autoscaler."""
    if any(fields.mapping(device_class, "spec").get("extendedResourceName") == "nvidia.com/gpu" for device_class in classes):
        yield note(
            "Cluster Autoscaler reserves no GPU for a pod that gets nvidia.com/gpu through DRA, so it adds nodes for such "
            "pods one at a time, and does not consolidate them",
            markup(t"where that matters, request the GPUs with a claim: {_PAGE}#plain-pods"),
        )


def is_uninitialized(node: Document) -> bool:
    """Returns whether Karpenter has launched the node, and still waits for it."""
    return "karpenter.sh/nodepool" in fields.labels(node) and "karpenter.sh/initialized" not in fields.labels(node)


def check_node_claims(claims: Iterable[Document], nodes: Collection[str]) -> Iterator[Finding]:
    """Reports the NodeClaims that wait for a GPU resource. `nodes` have no device-plugin, so it never comes."""
    ours = (claim for claim in claims if fields.status(claim).get("nodeName") in nodes)
    waits = ((claim["metadata"]["name"], find_condition(claim, "Initialized")) for claim in ours)
    stuck = [name for name, wait in waits if wait.get("reason") == "ResourceNotRegistered" and "nvidia.com/" in wait["message"]]
    if stuck:
        yield wrong(
            "these NodeClaims wait for a GPU resource that DRA does not advertise, so Karpenter does not remove their nodes "
            f"when they are empty: {join_names(sorted(stuck))}",
            Explanation(
                add_component("karpenter")
                .after("so that new NodeClaims do not wait, ")
                .before(", and put the driver's node labels into the NodePool's template"),
                markup(
                    t"then delete the stuck ones, which drains their nodes: "
                    t"`kubectl delete nodeclaims {' '.join(sorted(stuck))} {DELETE_TIMEOUT}`"
                ),
                markup(t"see {_PAGE}#karpenter"),
            ),
        )


def removes_taint(installation: Installation) -> bool:
    """Returns whether dra-plugin has the option that components/startup-taint sets."""
    workloads = (*(installation.daemon_sets or ()), *installation.pods)
    return any(option_of(workload, "--remove-startup-taint", "VGPU_REMOVE_STARTUP_TAINT") == "true" for workload in workloads)


def check_startup_taints(
    nodes: Iterable[Document], installation: Installation, events: Sequence[Document], *, now: datetime
) -> Iterator[Finding]:
    """Reports the nodes that have the startup taint, grouped by cause. `events` are dra-plugin's warnings about nodes."""
    current = (
        event
        for event in sorted(events, key=last_seen)
        if event["reason"] == TAINT_KEPT_REASON and _age(written_at(event), now) < _CURRENT
    )
    reported = {event["involvedObject"]["name"]: event.get("message", "").partition(": ")[2] for event in current}
    services, common_fault = services_by_node(installation.pods), _fault_of_installation(installation)
    stuck: defaultdict[tuple[str, Part], list[str]] = defaultdict(list)
    starting = []
    for node in filter(has_startup_taint, nodes):
        name = node["metadata"]["name"]
        if common_fault:
            stuck[common_fault].append(name)
        elif name in reported:
            stuck[reported[name], markup(t"see {_PAGE}#the-taint-stays")].append(name)
        elif _age(node["metadata"].get("creationTimestamp"), now) < _STARTUP:
            starting.append(name)
        elif "dra-plugin" in services.get(name, ()):
            stuck["dra-plugin has reported no reason", "check that it runs, and read its log"].append(name)
        else:
            advice = markup(t"check the node's labels, and that the NVIDIA driver's pods tolerate the taint: {_PAGE}#tolerations")
            stuck["dra-plugin has no pod there", advice].append(name)
    if starting:
        yield note(
            f"these nodes are new, and have the startup taint until they can serve GPU pods: {join_names(sorted(starting))}"
        )
    for (reason, remedy), names in sorted(stuck.items()):
        yield wrong(f"the startup taint keeps new pods off {join_names(sorted(names))}: {reason}", remedy)


def _effect_of_label(node: Document, label: str, status: str) -> _LabelEffect:
    stops_all = "; one of them outside an autoscaled pool stops all scaling, also of CPU pools"
    if label == _GCE_LABEL and _GKE_POOL in fields.labels(node):
        remedy = markup(t"GKE keeps that label, so give their pool {_FIXED_POOL}")
        return _LabelEffect("; it cannot grow their pool beyond one node", remedy, is_avoidable=False)
    if label == _AZURE_LABEL:
        remedy = markup(t"AKS reserves that label, so enable autoscaling for their pool, with {_FIXED_POOL}")
        scale_set = _SCALE_SET_NODE.fullmatch(node["metadata"]["name"])  # the status lists the autoscaled ones
        return _LabelEffect(stops_all, remedy, is_avoidable=bool(scale_set and scale_set[1] not in status))
    change = f"add the label {_GCE_EXEMPTION}=true to" if label == _GCE_LABEL else "remove that label from"
    return _LabelEffect(stops_all, markup(t"{change} the nodes and their node pool: {_PAGE}#the-gpu-label"), is_avoidable=True)


def _fault_of_installation(installation: Installation) -> tuple[str, Part] | None:
    """Returns why the taint cannot be removed from any node, and the remedy. Its removal does not require the monitor."""
    if not removes_taint(installation) and installation.daemon_sets is not None:
        return "nothing removes it", add_component("startup-taint")
    taint = [{"key": STARTUP_TAINT, "value": "true", "effect": "NoSchedule"}]
    needed = (daemon_set for daemon_set in installation.daemon_sets or () if "monitor" not in services_of(daemon_set))
    names = [daemon_set["metadata"]["name"] for daemon_set in needed if untolerated(taint, _tolerations(daemon_set))]
    return (
        (f"these DaemonSets do not tolerate it: {join_names(names)}", markup(t"add the toleration: {_PAGE}#tolerations"))
        if names
        else None
    )


def _tolerations(daemon_set: Document) -> Sequence[Document]:
    return daemon_set["spec"]["template"]["spec"].get("tolerations") or ()


def _age(moment: str | None, now: datetime) -> timedelta:
    return now - datetime.fromisoformat(moment) if moment else timedelta.max
