"""Checks whether the descheduler evicts the pods of a node that preemption has tainted. Pure.

Source: descheduler 0.36, removepodsviolatingnodetaints/node_taint.go. The chart's _preflight-descheduler.tpl has the same rules.
"""

import re
from collections.abc import Iterable, Iterator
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
    if any(map(_evicts_for_holds, fields.mapping(config_map, "data").values())):
        yield wrong(
            f"the descheduler's policy in the ConfigMap {full_name(config_map)} evicts a node's other pods while a preemption "
            "taints the node",
            markup(t"add {holds.KEY} to excludedTaints of {_PLUGIN}: {Link(holds.PAGE)}#the-descheduler"),
        )


def _evicts_for_holds(text: str) -> bool:
    # The text can be anything. The descheduler does not start with a policy of another shape.
    with suppress(yaml.YAMLError, AttributeError, KeyError, TypeError):
        policy = yaml.safe_load(text)
        return policy["kind"] == "DeschedulerPolicy" and any(map(_has_plugin_for_holds, policy["profiles"]))
    return False


def _has_plugin_for_holds(profile: Document) -> bool:
    if _PLUGIN not in fields.sequence(profile, "plugins", "deschedule", "enabled"):
        return False
    configs = (config for config in fields.sequence(profile, "pluginConfig") if config["name"] == _PLUGIN)
    arguments = fields.mapping(next(configs, {}), "args")
    is_included = arguments.get("includedTaints") is None or holds.KEY in arguments["includedTaints"]
    return is_included and holds.KEY not in fields.sequence(arguments, "excludedTaints")
