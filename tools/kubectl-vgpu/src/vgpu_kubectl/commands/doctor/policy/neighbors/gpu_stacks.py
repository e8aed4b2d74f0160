"""Checks of what changes for other GPU stacks: NVIDIA's DRA driver, a device plugin that shares GPUs, and the GPU Operator. Pure.

The chart's _preflight-stacks.tpl has the same rules.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods import short_form
from vgpu_kube.scheduling.extended import classes_by_resource
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, note, wrong
from vgpu_kubectl.markup import Command, markup
from vgpu_kubectl.model.amounts import quantity
from vgpu_kubectl.model.cluster import DevicePluginNode
from vgpu_kubectl.model.messages.explanation import Explanation, Part, remove_component

# The prefixes of the resources through which device plugins advertise NVIDIA GPUs, as in dra-plugin's other_stacks.py.
_FRACTIONS = ("nvidia.com/vgpu", "volcano.sh/vgpu-", "aliyun.com/gpu-")
_RESOURCES = ("nvidia.com/gpu", "nvidia.com/mig-", *_FRACTIONS)
_OPERATOR_LABELS = {"nvidia.com/gpu.deploy.operator-validator": "true", "nvidia.com/gpu.deploy.device-plugin": "false"}


def plugin_resources(node: Document) -> dict[str, int]:
    """Returns the GPU resources that a running device plugin advertises on the node, with their allocatable counts."""
    allocatable = fields.mapping(node, "status", "allocatable")
    return {name: count for name in sorted(allocatable) if name.startswith(_RESOURCES) and (count := quantity(allocatable[name]))}


def serves_plain_pods(classes: Iterable[Document]) -> bool:
    """Returns whether a DeviceClass of this driver has the extended resource nvidia.com/gpu."""
    ours = (device_class for device_class in classes if _is_our_class(device_class["metadata"]["name"]))
    return any(fields.mapping(device_class, "spec").get("extendedResourceName") == short_form.GPU for device_class in ours)


def check_extended_resources(classes: Collection[Document]) -> Iterator[Finding]:
    """Reports the DeviceClasses that have the same extended resource.

    Source: Kubernetes 1.37.2, extendedresourcecache.go. When one class gives the resource up, the scheduler forgets the other
    too, until that is updated.
    """
    by_resource: defaultdict[str, list[Document]] = defaultdict(list)
    for device_class in classes:
        if resource := fields.mapping(device_class, "spec").get("extendedResourceName"):
            by_resource[resource].append(device_class)
    used = classes_by_resource(classes)
    for resource, rivals in sorted(by_resource.items()):
        if len(rivals) == 1:
            continue
        names = join_names(sorted(rival["metadata"]["name"] for rival in rivals))
        fact = f"the DeviceClasses {names} serve {resource}, but the scheduler uses only the newest, {used[resource]}"
        others = [rival["metadata"] for rival in rivals if not _is_our_class(rival["metadata"]["name"])]
        if len(others) == len(rivals):
            yield note(fact, "remove extendedResourceName from all but one")
        else:
            yield wrong(f"{fact}, so new pods get no such GPU from the other driver", _advise_giving_up(others))


def check_fractional_units(nodes: Iterable[Document]) -> Iterator[Finding]:
    """Reports the nodes on which one unit of a device plugin's resource is less than a GPU."""
    by_method: defaultdict[str, list[str]] = defaultdict(list)
    for node in nodes:
        if (resources := plugin_resources(node)) and (method := _sharing_method(node, resources)):
            by_method[method].append(node["metadata"]["name"])
    for method, names in sorted(by_method.items()):
        yield note(
            f"a device plugin divides the GPUs of {join_names(sorted(names))} ({method}); if you switch such a node in, "
            "nvidia.com/gpu means a whole GPU there, so fewer of its pods run, or none",
            markup(
                t"before the drain, give each container a share with {short_form.MEMORY}, and lower a count that means several "
                t"slices; or keep that configuration with device-plugin: "
                t"docs/migrate/node-by-node.md#nodes-that-share-gpus-already"
            ),
        )


def check_operator_validator(nodes: Iterable[Document]) -> Iterator[Finding]:
    """Reports the nodes on which the GPU Operator's validator waits for a device plugin that a label keeps off.

    Source: NVIDIA's gpu-operator, validateGPUResource and TransformValidatorComponent; k8s-operator-libs, validation_manager.go.
    """
    waiting = (node for node in nodes if _OPERATOR_LABELS.items() <= fields.labels(node).items() and not plugin_resources(node))
    if names := sorted(node["metadata"]["name"] for node in waiting):
        yield note(
            f"while the GPU Operator's device plugin is enabled, its validator fails on {join_names(names)}, so the "
            "ClusterPolicy stays notReady, and a driver upgrade keeps each such node cordoned for ten more minutes",
            markup(
                "do not disable the validator, or an upgrade waits for ever; disable the operator's plugin once no node "
                "needs it: docs/operate/gpu-operator.md#the-validator"
            ),
        )


def report_leaving_plugin(plugin: DevicePluginNode) -> Finding:
    """Returns the note for the device plugin of a cluster's only node, which has the GPUs until its owner stops it."""
    state = "still runs" if plugin.count else "has stopped within the last five minutes"
    step = "stop that plugin and its GPU pods" if plugin.count else "wait until kubelet has dropped it, then stop its GPU pods"
    return note(
        f"{plugin.node} has no shares yet, because the device plugin for {plugin.resource} {state}",
        markup(t"{step}: docs/migrate/one-node.md"),
    )


def _is_our_class(name: str) -> bool:
    return name == "gpu-manager" or name.startswith("mig-manager-")


def _advise_giving_up(others: Iterable[Document]) -> Part:
    # The resourceVersion makes a value that the annotation cannot have yet.
    commands = (
        f"kubectl annotate --overwrite deviceclass/{other['name']} refreshed={other.get('resourceVersion', 1)}"
        for other in others
    )
    return Explanation(
        remove_component("extended-resource"),
        markup(t"then update the other class, so that the scheduler reads it again: {Command(' && '.join(commands))}"),
        "it retries waiting pods within five minutes",
    )


def _sharing_method(node: Document, resources: dict[str, int]) -> str:
    """Returns how the node's device plugin divides its GPUs, or "" if the Node shows no such thing.

    Source: the labels of GPU Feature Discovery and GKE, and HAMi's annotation.

    Replicas of `nvidia.com/gpu` on a node without these look like whole GPUs, and are missed.
    """
    labels = fields.labels(node)
    for key, strategy in sorted(labels.items()):
        if key.endswith("sharing-strategy") and strategy not in ("", "none"):
            return strategy
    if "hami.io/node-nvidia-register" in fields.annotations(node):
        return "HAMi"
    if "-MIG-" in labels.get("nvidia.com/gpu.product", "") or "cloud.google.com/gke-gpu-partition-size" in labels:
        return "MIG"
    gpus = labels.get("nvidia.com/gpu.count", "")
    if gpus.isdecimal() and resources.get(short_form.GPU, 0) > int(gpus):
        return "replicas"
    return next((name for name in resources if name.endswith(".shared") or name.startswith(_FRACTIONS)), "")
