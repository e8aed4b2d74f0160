"""Reads the cluster for the page: who has what, what is used near the user's window, and what waits."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from vgpu_kubectl.api import Api
from vgpu_kubectl.cluster import Cluster, Object, read_cluster
from vgpu_kubectl.devices.taint_rules import with_taint_rules
from vgpu_kubectl.services import read_uses
from vgpu_kubectl.ui.document import Document, describe_cluster, in_natural_order
from vgpu_kubectl.ui.unclaimed import note_names, templates_of_other_drivers, with_unclaimed
from vgpu_kubectl.ui.waiting import Name, explain_pending, note_claims
from vgpu_kubectl.use import with_use
from vgpu_kubectl.why.reading import find_classes, find_snapshot, find_taint_rules
from vgpu_state.usage import NodeUse

_FIRST_NODES = 32
_NO_GPUS = "No node publishes GPUs. Run `kubectl vgpu doctor` to see what is missing."
_NO_RIGHTS = "You cannot view the GPUs of this cluster. Ask its administrator for permission to list resourceslices."


class Reading:
    """Keeps what was used on nodes that the user has seen, since asking all monitors of a large cluster takes too long."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._uses: dict[str, NodeUse] = {}

    def read(self, near: Collection[str]) -> Document:
        """The document for the page. `near` are the nodes that a user looks at.

        Raises:
            ApiFailed: the API server does not answer.
        """
        api = self._api
        slices, claims, nodes = (api.list_everywhere(kind) for kind in ("resourceslices", "resourceclaims", "nodes"))
        pods = api.in_full().list_everywhere("pods", fieldSelector="status.phase=Pending")
        events = api.list_everywhere("events", fieldSelector="type=Warning,involvedObject.kind=Pod")
        classes = find_classes(api)
        pending, warnings = list(pods), list(events)
        of_pending: dict[Name, Object] = {}
        existing: set[str] = set()
        cluster = read_cluster(slices, note_claims(note_names(claims, existing), pending, of_pending), nodes, self._pods())
        waiting = explain_pending(pending, warnings, of_pending, classes, lambda: find_snapshot(api))
        others = templates_of_other_drivers(api.list_everywhere("resourceclaimtemplates") if pending else (), classes)
        known = None if "resourceclaims" in api.hidden else existing
        waiting = with_unclaimed(waiting, pending, warnings, claims=known, other_templates=others)
        cluster, notes = self._with_use(with_taint_rules(cluster, find_taint_rules(api)), near)
        hidden = sorted(api.hidden - {"deviceclasses", "resourceclaimtemplates"})
        if hidden:
            notes.append(f"You lack permission to list all {', '.join(hidden)}, so this page may be incomplete.")
        empty = _NO_RIGHTS if "resourceslices" in hidden else _NO_GPUS
        monitored = {name for name, use in self._uses.items() if use.gpus}
        return {"nodes": describe_cluster(cluster, monitored), "waiting": waiting, "notes": notes, "empty": empty}

    def _with_use(self, cluster: Cluster, near: Collection[str]) -> tuple[Cluster, list[str]]:
        """The cluster with what is used, and sentences about what is not known. The page shows the first nodes at its start."""
        names = sorted({*(gpu.node for gpu in cluster.gpus), *(node.node for node in cluster.classic)}, key=in_natural_order)
        asked = [name for place, name in enumerate(names) if place < _FIRST_NODES or name in near]
        uses, notes = read_uses(self._api, asked)
        kept = {name: self._uses[name] for name in names if name in self._uses and name not in asked}
        self._uses = kept | {use.node: use for use in uses}
        return with_use(cluster, self._uses.values()), notes

    def _pods(self) -> Iterator[Object]:
        """All pods are asked for only where a node has `nvidia.com/gpu`."""
        yield from self._api.list_everywhere("pods")
