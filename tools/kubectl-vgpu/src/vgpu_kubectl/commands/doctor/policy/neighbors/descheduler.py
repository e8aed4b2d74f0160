"""Checks whether the descheduler evicts the pods of a node that preemption has tainted, or of a full GPU node. Pure.

Source: descheduler 0.36, removepodsviolatingnodetaints/node_taint.go and nodeutilization/highnodeutilization.go. The chart's
_preflight-descheduler.tpl has the same rules for the taint.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

import yaml

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kubectl.commands.doctor.finding import Finding, wrong
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model.snapshot import full_name

_IMAGE = re.compile(r"descheduler[^/]*$")
_PLUGIN = "RemovePodsViolatingNodeTaints"
_PACKING_PLUGIN = "HighNodeUtilization"


def find_config_maps(workloads: Iterable[Document]) -> set[tuple[str, str]]:
    """Returns the namespace and name of each ConfigMap that a descheduler's Deployment or CronJob mounts."""
    found: set[tuple[str, str]] = set()
    for workload in workloads:
        spec = workload["spec"].get("jobTemplate", workload)["spec"]["template"]["spec"]
        if any(_IMAGE.search(container.get("image", "")) for container in spec["containers"]):
            volumes = (volume for volume in spec.get("volumes") or () if "configMap" in volume)
            found.update((workload["metadata"]["namespace"], volume["configMap"]["name"]) for volume in volumes)
    return found


def check_policy(config_map: Document) -> Iterator[Finding]:
    """Reports a ConfigMap with a DeschedulerPolicy that does not exclude the hold's taint."""
    if any(_read_profiles(config_map, _has_plugin_for_holds)):
        yield wrong(
            f"the descheduler's policy in the ConfigMap {full_name(config_map)} evicts a node's other pods while a preemption "
            "taints the node",
            markup(t"add {holds.KEY} to excludedTaints of {_PLUGIN}: {Link(holds.PAGE)}#the-descheduler"),
        )


def check_thresholds(config_map: Document) -> Iterator[Finding]:
    """Reports a policy that measures nodes by GPU resources. A pod with a claim requests none, so its node seems empty."""
    if names := sorted({name for profile in _read_profiles(config_map, _find_gpu_thresholds) for name in profile}):
        yield wrong(
            f"the descheduler's policy in the ConfigMap {full_name(config_map)} takes full GPU nodes for empty ones, and "
            f"evicts their pods, because {_PACKING_PLUGIN} reads {', '.join(names)} and does not count claims",
            f"disable {_PACKING_PLUGIN} in that policy",
        )


def _read_profiles[Result](config_map: Document, read: Callable[[Document], Result]) -> Iterator[Result]:
    for text in fields.mapping(config_map, "data").values():
        # The text can be anything. The descheduler does not start with a policy of another shape.
        with suppress(yaml.YAMLError, AttributeError, KeyError, TypeError):
            policy = yaml.safe_load(text)
            if policy["kind"] == "DeschedulerPolicy":
                yield from map(read, policy["profiles"])


def _has_plugin_for_holds(profile: Document) -> bool:
    if _PLUGIN not in fields.sequence(profile, "plugins", "deschedule", "enabled"):
        return False
    arguments = _arguments_of(profile, _PLUGIN)
    is_included = arguments.get("includedTaints") is None or holds.KEY in arguments["includedTaints"]
    return is_included and holds.KEY not in fields.sequence(arguments, "excludedTaints")


def _find_gpu_thresholds(profile: Document) -> list[str]:
    if _PACKING_PLUGIN not in fields.sequence(profile, "plugins", "balance", "enabled"):
        return []
    return [name for name in fields.mapping(_arguments_of(profile, _PACKING_PLUGIN), "thresholds") if "nvidia.com/" in name]


def _arguments_of(profile: Document, plugin: str) -> Document:
    configs = (config for config in fields.sequence(profile, "pluginConfig") if config["name"] == plugin)
    return fields.mapping(next(configs, {}), "args")
