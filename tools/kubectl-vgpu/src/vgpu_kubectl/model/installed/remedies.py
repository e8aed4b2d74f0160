"""Adapts advice to the way in which this cluster was installed.

A `Remedy` has both forms, for kustomize and for Helm. A Helm release gets a `helm upgrade` command instead. The output of
`helm template`, as Argo CD applies it, has the chart's label but no release, and gets only the value. So does a release of Flux,
which would undo the command, and a subchart, whose parent chart and its version are unknown.
"""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import cached_property

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods.container_rules import PRIVILEGES_PAGE
from vgpu_kubectl.markup import Command, Link, Markup, join, markup, pieces_of
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.model.installed.managers import HELM_RELEASE, find_gitops_tool
from vgpu_kubectl.model.installed.workloads import is_ours, matches_selector, services_of
from vgpu_kubectl.model.messages.explanation import Clause, ComponentChange, Explanation, InstallationChange, Part, Quote, Remedy
from vgpu_kubectl.model.messages.foreign import parse_remedies
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed

_CHART = re.compile(r"vgpu-(v?\d[\w.-]*)")
_SUBCHART = "manager.nvidia.com/subchart"  # a label with the key of our values in the parent chart
_DAEMON_SETS = {"monitor": "vgpu-monitor", "library-set": "vgpu-library", "gpu-setup": "vgpu-gpu-setup", "mps": "vgpu-mps"}
# The Helm chart has these rules in terms of components.
_REQUIRED_SERVICE = {"gpu-hotplug": "nri-plugin", "old-names": "webhook"}
_CONFLICTING_SERVICE = {"extended-resource": "device-plugin"}
# Not a `helm upgrade` command, because --set would replace the lists of arguments that the release has.
_ALLOW_PRIVILEGES = Explanation(
    "set dra-plugin's --allow-privileged and webhook's --allow-privileged to true, which lets such containers bypass their "
    "limits, and works for a privileged one only on a node with one GPU",
    markup(t"for the Helm values, see {Link(PRIVILEGES_PAGE)}"),
)


class RemedyAdapter:
    """Gives remedies the form for this cluster. It reads the installation once, and keeps them if the user cannot see it."""

    def __init__(self, api: Api) -> None:
        self._api = api

    def adapt(self, part: Part) -> Explanation:
        """Adapts the remedies among these clauses, and those in quotes."""
        return Explanation(*map(self._adapt_clause, Explanation(part).clauses))

    def adapt_message(self, message: str) -> str:
        """Adapts the remedies that a service has written into this text."""
        return Markup(*(self._adapt_words(piece) if isinstance(piece, str) else piece for piece in pieces_of(message)))

    def _adapt_words(self, words: str) -> str:
        return Markup(*(join("; ", map(str, self.adapt(part).clauses)) for part in parse_remedies(words)))

    def _adapt_clause(self, clause: Clause) -> Part:
        if isinstance(clause, Quote):
            return Quote(self.adapt_message(clause.text))
        if not (isinstance(clause, Remedy) and self._workloads):
            return clause
        return Explanation(_tailored(clause.change, self._workloads)).after(clause.text).before(clause.rest)

    @cached_property
    def _workloads(self) -> list[Document]:
        with suppress(ApiFailed):
            api, namespace = self._api, find_installation(self._api)
            listed = (workload for kind in ("daemonsets", "deployments") for workload in api.list_all(kind, namespace=namespace))
            return [workload for workload in listed if matches_selector(workload) and is_ours(workload)]
        return []


def _tailored(change: ComponentChange | InstallationChange, workloads: Sequence[Document]) -> Part:
    if isinstance(change, ComponentChange):
        return _change_component(change, workloads)
    if change is InstallationChange.ALLOW_PRIVILEGES:
        return _ALLOW_PRIVILEGES
    if _chart_version(workloads) or _label(workloads, _SUBCHART):
        return _helm_upgrade(workloads) or "apply the manifests of the release again"
    return str(change)


def _change_component(change: ComponentChange, workloads: Sequence[Document]) -> str:
    if change.is_added and (obstacle := _obstacle(change.name, workloads)):
        return obstacle
    if subchart := _label(workloads, _SUBCHART):
        return f"set the Helm value {subchart}.{change.helm_value} in the parent chart"
    if _chart_version(workloads):
        return _helm_upgrade(workloads, change.helm_value) or f"set the Helm value {change.helm_value}"
    return str(change)


def _obstacle(component: str, workloads: Sequence[Document]) -> str:
    """Returns what to do instead if the component is installed already, or cannot be added."""
    services = {name for workload in workloads for name in services_of(workload)}
    for metadata in (
        workload["metadata"] for workload in workloads if workload["metadata"]["name"] == _DAEMON_SETS.get(component)
    ):
        return markup(t"check the node's pod of {metadata['name']} (`kubectl get pods -n {metadata['namespace']} -o wide`)")
    if (required := _REQUIRED_SERVICE.get(component)) and required not in services:
        return f"install {required} and then components/{component}, which requires it"
    if (conflicting := _CONFLICTING_SERVICE.get(component)) in services:
        return f"replace {conflicting} with components/{component}"
    return ""


def _helm_upgrade(workloads: Sequence[Document], value: str = "") -> str:
    """Returns the advice to apply the installed version again, with the value if any, or "" if no command is safe.

    Helm does not record where the chart came from, and ignores --version for a file.
    """
    version = _chart_version(workloads)
    if _label(workloads, _SUBCHART):  # Our chart must never replace a parent chart.
        return ""
    for metadata in (workload["metadata"] for workload in workloads if not find_gitops_tool(workload)):
        if release := (metadata.get("annotations") or {}).get(HELM_RELEASE):
            target = f"{release} CHART -n {metadata['namespace']}"
            upgrade = f"helm upgrade {target} --version {version} --reset-then-reuse-values"
            command = " ".join((upgrade, "--set", value)) if value else upgrade
            return markup(t"run {Command(command)} (CHART is the chart in your registry, or the file vgpu-{version}.tgz)")
    return ""


def _chart_version(workloads: Iterable[Document]) -> str:
    """Returns the version of our chart, or "" if the workloads are not from it. A label has "_" in place of "+"."""
    chart = _CHART.fullmatch(_label(workloads, "helm.sh/chart"))
    return chart[1].replace("_", "+") if chart else ""


def _label(workloads: Iterable[Document], key: str) -> str:
    return next(filter(None, (fields.labels(workload).get(key) for workload in workloads)), "")
