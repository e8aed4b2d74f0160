"""Finds the nodes outside the pool, such as those that keep NVIDIA's device plugin. Their lack of our pods is no fault."""

from collections.abc import Collection, Iterator
from contextlib import suppress

from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import is_selected
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.model.installed.workloads import PLUGINS, is_ours, matches_selector, services_of
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed


def find_outside(api: Api, nodes: Collection[str], *, services: Collection[str] = PLUGINS) -> set[str]:
    """Returns those of the nodes that no DaemonSet with one of these services selects.

    The result is empty if there is no such DaemonSet, or if the user cannot list the DaemonSets or the Nodes.
    """
    with suppress(ApiFailed):
        listed = api.list_all("daemonsets", namespace=find_installation(api)) if nodes else ()
        ours = (daemon_set for daemon_set in listed if matches_selector(daemon_set) and is_ours(daemon_set))
        specs = [daemon_set["spec"]["template"]["spec"] for daemon_set in ours if services_of(daemon_set).intersection(services)]
        if specs:
            return set(nodes).intersection(_unselected(api, specs))
    return set()


def _unselected(api: Api, specs: Collection[Document]) -> Iterator[str]:
    for node in api.list_all("nodes"):
        if not any(is_selected(spec, node) for spec in specs):
            yield node["metadata"]["name"]
