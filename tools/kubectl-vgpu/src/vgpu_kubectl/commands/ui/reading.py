"""Reads the cluster for the page: allocations, usage, budgets and pending pods."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.ui.document import PageDescriber, split_by_node
from vgpu_kubectl.commands.ui.pending import explain_waiting
from vgpu_kubectl.commands.ui.usage import RecentUsage
from vgpu_kubectl.installation import removed_plugins
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model import documents
from vgpu_kubectl.model.cluster import Cluster, Gpu, build_cluster, build_gpu
from vgpu_kubectl.model.devices.taint_rules import with_taint_rules
from vgpu_kubectl.model.dra_objects import find_taint_rules
from vgpu_kubectl.model.source import Budgets
from vgpu_kubectl.output.commands import add_flags
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, TimedOut

_NO_GPUS = markup("No node publishes GPUs. Run `kubectl vgpu doctor` to see what is missing.")
_NO_PERMISSION = "You cannot view the GPUs of this cluster. Ask its administrator for permission to list resourceslices."


class _BuiltGpu(NamedTuple):
    offered: documents.PublishedGpu
    given: Sequence[documents.AllocatedDevice]
    gpu: Gpu


class PageReader:
    """Rebuilds the document for each refresh. With `Api.with_watches`, it parses only the objects that have changed."""

    def __init__(
        self,
        api: Api,
        *,
        find_budgets: Callable[[Cluster], Budgets],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._api = api
        self._find_budgets = find_budgets
        self._usage = RecentUsage(api, clock)
        self._describer = PageDescriber()
        self._gpus: dict[documents.GpuLocation, _BuiltGpu] = {}

    def read(self, near: Collection[str]) -> Document:
        """Returns the document for the page. `near` are the nodes that a user has on screen.

        Raises:
            ApiFailed: the API server does not respond.
        """
        self._api.start_refresh()
        try:
            return self._describe(self._read_cluster(), near)
        except TimedOut:
            self._api.abandon_watches()
            raise

    def _read_cluster(self) -> Cluster:
        api = self._api
        slices, claims = api.read_each("resourceslices", _read_slice), api.read_each("resourceclaims", _read_claim)
        before, self._gpus = self._gpus, {}

        def build(
            place: documents.GpuLocation, offered: documents.PublishedGpu, given: Sequence[documents.AllocatedDevice]
        ) -> Gpu:
            """Returns the same object for an unchanged GPU, which also makes each later comparison of it fast."""
            built = before.get(place)
            if built is None or (built.offered, built.given) != (offered, given):
                built = _BuiltGpu(offered, given, build_gpu(place, offered, given))
            self._gpus[place] = built
            return built.gpu

        cluster = build_cluster(slices, claims, api.read_each("nodes", _read_node), self._pods(), build=build)
        return with_taint_rules(cluster, find_taint_rules(api))  # No watch has the rules, so this also probes the API server.

    def _describe(self, cluster: Cluster, near: Collection[str]) -> Document:
        api, nodes = self._api, split_by_node(cluster)
        waiting = explain_waiting(api)
        uses, notes = self._usage.refresh(nodes, near)
        page = self._describer.describe(nodes, uses, self._find_budgets(cluster))
        notes = [*self._permission_notes(), *removed_plugins.notes(cluster, api.hidden), *notes]
        completed = partial(add_flags, flags=api.kubectl_flags)
        empty = "" if nodes else self._explain_empty()
        return {**page, "waiting": waiting, "notes": list(map(completed, notes)), "empty": completed(empty)}

    def _explain_empty(self) -> str:
        """Tells a cluster without GPUs from a tenant without pods, and from a user who may read nothing."""
        api = self._api
        if "resourceslices" not in api.hidden:
            return _NO_GPUS
        try:
            next(api.list_all("resourceclaims", namespace=api.namespace), None)
        except Forbidden:
            return _NO_PERMISSION
        return f"No pod of namespace {api.namespace} has a GPU."

    def _permission_notes(self) -> Iterator[str]:
        hidden = self._api.hidden - {"deviceclasses", "resourceclaimtemplates"}
        if hidden >= {"resourceclaims", "resourceslices"}:
            yield (
                f"This page shows only namespace {self._api.namespace}. GPU totals and the trend require permission to list "
                "resourceslices and all resourceclaims."
            )
        elif hidden:
            yield f"You lack permission to list all {', '.join(sorted(hidden))}, so this page may be incomplete."

    def _pods(self) -> Iterator[Sequence[documents.PluginDevices]]:
        """Yields each pod's devices. It lists the pods only if it is consumed, as happens where a node has `nvidia.com/gpu`."""
        yield from self._api.read_each("pods", documents.read_plugin_devices)


def _read_slice(resource_slice: Document) -> dict[documents.GpuLocation, documents.PublishedGpu]:
    return documents.read_slices([resource_slice])


def _read_claim(claim: Document) -> dict[documents.GpuLocation, list[documents.AllocatedDevice]]:
    return documents.read_claims([claim])


def _read_node(node: Document) -> documents.NodeResources:
    return documents.read_nodes([node])
