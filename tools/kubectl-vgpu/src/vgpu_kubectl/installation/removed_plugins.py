"""Explains a device plugin that has stopped or was removed, and the pods that still hold its devices. Pure.

Source: kubelet, cm/devicemanager/manager.go. For five minutes, kubelet reports a stopped plugin's devices as unhealthy. Then it
forgets the plugin's endpoint. While any pod holds such a device, every container with that resource needs the endpoint to start,
even if a claim serves it.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence

from vgpu_kubectl.advice import risks
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import Cluster, DevicePluginNode
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.objects.plugin_resources import resource_in_taint
from vgpu_kubectl.output.commands import delete_pod_command
from vgpu_kubectl.output.lists import MAX_LISTED, listed

NO_ENDPOINT = re.compile(r"endpoint not found in cache for a registered resource: (nvidia\.com/[\w.+-]*\w)")
"""kubelet's error for a container that such a pod blocks."""

_PAGE = markup("docs/migrate/node-by-node.md#if-you-skip-the-drain")
_RETURN = "GPUs return within six minutes unless it restarts"


def find_stopped(cluster: Cluster) -> list[DevicePluginNode]:
    """Returns the resources that have no healthy device, and for which dra-plugin taints GPUs. The Nodes must be visible."""
    tainted = {(gpu.node, resource) for gpu in cluster.gpus for taint in gpu.taints if (resource := resource_in_taint(taint))}
    known = {(plugin.node, plugin.resource): plugin for plugin in cluster.classic}
    plugins = (known.get((node, name)) or DevicePluginNode(node=node, resource=name, count=0) for node, name in sorted(tainted))
    return [plugin for plugin in plugins if not plugin.count]


def explain(plugins: Iterable[DevicePluginNode], *, hidden: Collection[str]) -> Iterator[tuple[str, Part]]:
    """Yields a fact and its remedy for each group of stopped plugins in the same state.

    `hidden` has the resources that the user cannot list.
    """
    groups: defaultdict[tuple[str, bool, bool], list[DevicePluginNode]] = defaultdict(list)
    for plugin in plugins:
        groups[plugin.resource, bool(plugin.unhealthy), bool(plugin.pods)].append(plugin)
    for (resource, is_recent, _), group in groups.items():
        nodes, pods = [plugin.node for plugin in group], sorted(pod for plugin in group for pod in plugin.pods)
        fact = f"the device plugin for {resource} {'has stopped on' if is_recent else 'was removed from'} {listed(nodes)}"
        effect = "no container with that resource can start or restart there"
        if pods:
            fact += f", and its free {_RETURN}" if is_recent else ""
            yield f"{fact}, but these pods still hold its devices, so {effect}: {listed(pods)}", _advise_deletion(pods)
        elif is_recent:
            yield fact, f"wait: the {_RETURN}"
        elif "pods" in hidden:
            advice = markup(
                t"ask an administrator to run `kubectl vgpu doctor {nodes[0]}`, which names the pod to delete: {_PAGE}"
            )
            yield markup(t"{fact}, and while a pod of another namespace still holds one of its devices, {effect}"), advice
        else:
            yield markup(t"{fact}, and no pod holds its devices any longer"), "wait: the node recovers within a minute"


def notes(cluster: Cluster, hidden: Collection[str]) -> list[str]:
    """Returns a sentence about each stopped plugin, for a view of the cluster's GPUs."""
    plugins = [] if "nodes" in hidden else find_stopped(cluster)
    facts = (fact for fact, _ in explain(plugins, hidden=hidden))
    return [markup(t"{fact[0].upper()}{fact[1:]}. `kubectl vgpu doctor` has the remedy.") for fact in facts]


def _advise_deletion(pods: Sequence[str]) -> Explanation:
    named = (pod.partition("/") for pod in pods[:MAX_LISTED])
    commands = (delete_pod_command(namespace, name) for namespace, _, name in named)
    return risks.explain_with_risks("unless the plugin will return, delete them", [risks.DELETION], " && ".join(commands))
