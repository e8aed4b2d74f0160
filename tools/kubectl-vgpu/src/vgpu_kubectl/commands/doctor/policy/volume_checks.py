"""Checks of our pods that lack a host directory. No container of theirs runs, so only Events and the Node show the reason."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, wrong
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import current_events
from vgpu_kubectl.model.installed.distributions import OTHER, Distribution
from vgpu_kubectl.model.messages.explanation import Explanation, Part, add_component

_FAILURE = re.compile(r'MountVolume\.SetUp failed for volume "([^"]+)" : (.*)')
_PAGE = markup("docs/operate/distributions.md")
_KUBELET = markup(t"use your distribution's overlay, or set kubeletDir to kubelet's --root-dir: {_PAGE}")
_ICD = markup(
    t"if /etc is read-only, create that directory in the node's image, or remove the volume as components/talos does: {_PAGE}"
)
_ADVICE: dict[str, Part] = {
    "kubelet-plugin": _KUBELET,
    "kubelet-registration": _KUBELET,
    "kubelet-pod-resources": _KUBELET,
    "manager": markup(t"choose a writable directory with managerDir: {_PAGE}"),
    "driver-opencl": _ICD,
    "driver-vulkan": _ICD,
    "nri": add_component("without-nri")
    .after("as a last resort, with weaker checks, ")
    .before(markup(": docs/operate/runtimes.md#nodes-without-nri")),
}


def check_volumes(
    pods: Iterable[Document], events: Iterable[Document], distributions: Mapping[str, Distribution]
) -> Iterator[Finding]:
    """Reports the volumes that kubelet cannot mount for Pending pods, each with its remedy. `distributions` is keyed by node."""
    pending = {pod["metadata"]["name"]: pod for pod in pods if fields.phase(pod) == "Pending"}
    nodes: defaultdict[tuple[str, str, Part], set[str]] = defaultdict(set)
    for event in events:
        pod, failure = pending.get(event["involvedObject"]["name"]), _FAILURE.match(event.get("message", ""))
        if pod and failure and failure[1] in _ADVICE and any(current_events(pod, [event])):
            node = pod["spec"].get("nodeName", "no node")
            nodes[failure[1], failure[2], _advise(failure[1], distributions.get(node, OTHER))].add(node)
    for (volume, reason, advice), where in sorted(nodes.items(), key=lambda entry: (entry[0][:2], sorted(entry[1]))):
        yield wrong(f"the vgpu-manager pods on {join_names(sorted(where))} wait for the volume {volume}: {reason}", advice)


def check_components(specs: Iterable[Document], distributions: Mapping[str, Distribution]) -> Iterator[Finding]:
    """Reports the nodes whose distribution needs a component that the plugins' pod `specs` lack.

    `distributions` has only the nodes without a ready plugin, because a site may have adapted a working one in its own way.
    """
    volumes = (volume for spec in specs for volume in fields.sequence(spec, "volumes"))
    paths = [fields.mapping(volume, "hostPath").get("path", "") for volume in volumes]
    nodes: defaultdict[Distribution, list[str]] = defaultdict(list)
    for node, distribution in sorted(distributions.items()):
        if any(path.startswith(distribution.wrong_paths) for path in paths):
            nodes[distribution].append(node)
    for distribution, where in nodes.items():
        fact = f"vgpu-manager is not adapted to {distribution.name}, and has no ready pod on {join_names(where)}"
        yield wrong(fact, distribution.remedy)


def _advise(volume: str, distribution: Distribution) -> Part:
    return Explanation(distribution.enable_nri, _ADVICE[volume]) if volume == "nri" else _ADVICE[volume]
