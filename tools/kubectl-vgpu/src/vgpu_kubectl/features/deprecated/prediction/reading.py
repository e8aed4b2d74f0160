"""Deprecated: reads the state of the cluster for the prediction."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.features.advice.budgets import ChargeCalculator, parse_budgets
from vgpu_kubectl.features.deprecated.prediction.state import ClusterState, Namespace, rank_nodes
from vgpu_kubectl.features.diagnosis.limits import read_view
from vgpu_kubectl.features.why.reading import find_snapshot
from vgpu_kubectl.features.why.snapshot import Snapshot
from vgpu_kubectl.features.why.tenant.view import NamespaceView
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound


def find_view(api: Api, pod: Document, snapshot: Snapshot | None = None) -> NamespaceView:
    """Works like `read_view`, and adds the state of the cluster."""
    cluster = cache(partial(find_cluster_state, api, pod["metadata"]["namespace"], snapshot))
    return replace(read_view(api, pod, snapshot), cluster=cluster)


def find_cluster_state(api: Api, scope: str, snapshot: Snapshot | None = None) -> ClusterState:
    """Reads what sizes are checked against, for the pods of the namespace `scope`, or of all if it is ""."""

    def slices() -> Iterator[Document]:
        yield from api.in_full().list_everywhere("resourceslices")

    snapshot = snapshot or find_snapshot(api)
    calculator = ChargeCalculator(snapshot.classes, slices())
    lists = {kind: _read_by_namespace(api, scope, kind) for kind in ("pods", "resourceclaims", "resourcequotas", "namespaces")}

    @cache
    def namespace(name: str) -> Namespace:
        found = {kind: (objects or {}).get("" if kind == "namespaces" else name, {}) for kind, objects in lists.items()}
        return Namespace(
            pods=[pod for pod in found["pods"].values() if not fields.has_terminated(pod)],
            claims=found["resourceclaims"],
            find_template=lambda template: (templates() or {}).get(name, {}).get(template),
            budget=next(parse_budgets(filter(None, [found["namespaces"].get(name)])), None),
            quotas=list(found["resourcequotas"].values()),
            calculator=calculator,
            hidden=frozenset(kind for kind, objects in lists.items() if objects is None),
        )

    templates = cache(partial(_read_by_namespace, api, scope, "resourceclaimtemplates"))
    return ClusterState(snapshot=snapshot, free_bytes=rank_nodes(snapshot), namespace=namespace)


def _read_by_namespace(api: Api, scope: str, resource: str) -> dict[str, dict[str, Document]] | None:
    """Returns the objects by namespace and name, or None if the user cannot read them."""
    objects: dict[str, dict[str, Document]] = {}
    with suppress(Forbidden, NotFound):
        if scope and resource == "namespaces":
            return {"": {scope: api.get(f"/api/v1/namespaces/{scope}")}}
        for document in api.in_full().list_all(resource, namespace=scope):
            objects.setdefault(document["metadata"].get("namespace", ""), {})[document["metadata"]["name"]] = document
        return objects
    return None
