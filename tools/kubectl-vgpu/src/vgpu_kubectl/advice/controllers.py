"""Finds the controller whose template decides the size of a pod's replacements."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import quote

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.scheduling.nodes import selects_labels
from vgpu_kubectl.advice.changes import Controller
from vgpu_kubectl.advice.edits import Replicas
from vgpu_kubectl.advice.replicas import replicas_of
from vgpu_kubectl.extensions.target import Target, is_live, pod_state, read_targets
from vgpu_kubectl.model.objects.workloads import owner_of
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound

_ROOTS = {
    ("v1", "ReplicationController"): "/api/v1",
    **{("apps/v1", kind): "/apis/apps/v1" for kind in ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")},
    **{("batch/v1", kind): "/apis/batch/v1" for kind in ("CronJob", "Job")},
}
_OF_REVISIONS = {
    "serving.kserve.io/inferenceservice": "InferenceService",
    "serving.knative.dev/service": "ksvc",
    "serving.knative.dev/configuration": "Configuration",
}
_MAX_LEVELS = 3  # such as ReplicaSet, Deployment and an operator's resource. Owner references can form a cycle.
_MAX_SINGLE_READS = 5  # of one kind. A list also has the controllers of all other pods, and old ReplicaSets.


def find_replicas(api: Api, pod: Document) -> Replicas:
    """Returns the pods of this pod's template as they are now, including itself."""
    claims = list(api.in_full().list_all("resourceclaims", namespace=api.namespace))
    pods = list(api.in_full().list_all("pods", namespace=api.namespace))
    replicas = list(filter(is_live, replicas_of(pod, pods)))
    extensions = {claim["metadata"]["name"] for claim in claims if target_of_claim(claim)}
    targets: list[Target] = []
    for replica in replicas:
        names = {*extensions, *fields.claim_names(replica).values()}
        targets += read_targets(replica, claims=[claim for claim in claims if claim["metadata"]["name"] in names], pods=pods)
    waiting = [replica["metadata"]["name"] for replica in replicas if pod_state(replica) != "Running"]
    return Replicas(controller=find_controller(api, pod), targets=targets, waiting=waiting)


class _Owner(NamedTuple):
    version: str
    kind: str
    namespace: str
    name: str
    uid: str | None


def find_controller(api: Api, pod: Document) -> Controller | None:
    """Returns the topmost controller that the user can identify. None for a bare pod."""
    return find_controllers(api, [pod])[0]


def find_controllers(api: Api, pods: Sequence[Document]) -> list[Controller | None]:
    """Works like `find_controller` for each pod. If the user may list controllers, more pods need no more requests."""
    deployments = _find_deployments(api, pods)
    known = [deployment or pod for pod, deployment in zip(pods, deployments, strict=True)]
    return [
        _editable(pod, topmost) if topmost else _as_controller(deployment)
        for pod, deployment, topmost in zip(pods, deployments, _follow_owners(api, known), strict=True)
    ]


def _as_controller(deployment: Document | None) -> Controller | None:
    return Controller(kind="Deployment", name=deployment["metadata"]["name"], document=deployment) if deployment else None


def _find_deployments(api: Api, pods: Sequence[Document]) -> list[Document | None]:
    """Returns the Deployment of each of many pods, by its name and selector. None leaves a pod to its owner references.

    That saves the list of ReplicaSets, which by default has up to eleven for each Deployment.
    """
    keys = [(pod["metadata"]["namespace"], owner_of(pod)) for pod in pods]
    wanted = {key for key in keys if key[1].startswith("deployment/")}
    by_key: dict[tuple[str, str], Document] = {}
    if len(wanted) > _MAX_SINGLE_READS:
        with suppress(Forbidden):
            for document in _list(api, "deployments", {namespace for namespace, _ in wanted}):
                if (key := (document["metadata"]["namespace"], f"deployment/{document['metadata']['name']}")) in wanted:
                    by_key[key] = document
    return [found if found and _selects(found, pod) else None for pod, found in zip(pods, map(by_key.get, keys), strict=True)]


def _selects(deployment: Document, pod: Document) -> bool:
    """A Deployment adopts what it selects. One that was recreated with another selector leaves its old ReplicaSets alone."""
    return selects_labels(fields.mapping(deployment, "spec", "selector"), fields.labels(pod))


def _follow_owners(api: Api, objects: Iterable[Document]) -> Iterator[Controller | None]:
    """Returns the topmost controller of each object, or None if it has no controller."""
    owners = list(map(_owner, objects))
    topmost: dict[_Owner, Document] = {}
    unread = set(filter(None, owners))
    for level in range(1, _MAX_LEVELS + 1):
        parents: dict[_Owner | None, _Owner] = {}
        for owner, document in _read_all(api, unread):
            if level < _MAX_LEVELS and (parent := _owner(document)):
                parents[owner] = parent
            else:
                topmost[owner] = document
        owners, unread = [parents.get(owner, owner) for owner in owners], set(parents.values())
    return (Controller(kind=owner.kind, name=owner.name, document=topmost.get(owner)) if owner else None for owner in owners)


def _editable(pod: Document, controller: Controller) -> Controller:
    """Returns the object from which a Knative Revision comes, because the Revision is immutable. Its pods' labels name it."""
    if controller.kind != "Revision":
        return controller
    labels = fields.labels(pod)
    return next((Controller(kind=kind, name=labels[key]) for key, kind in _OF_REVISIONS.items() if key in labels), controller)


def _owner(document: Document) -> _Owner | None:
    if (reference := fields.controller(document)) is None:
        return None
    namespace = document["metadata"]["namespace"]
    return _Owner(reference.get("apiVersion", ""), reference["kind"], namespace, reference["name"], reference.get("uid"))


def _read_all(api: Api, owners: Collection[_Owner]) -> Iterator[tuple[_Owner, Document]]:
    """Reads the owners. It omits custom kinds, and those that are forbidden, deleted, or replaced by a namesake."""
    for version, kind in _ROOTS.keys() & {(owner.version, owner.kind) for owner in owners}:
        wanted = {owner for owner in owners if (owner.version, owner.kind) == (version, kind)}
        for document in _read_kind(api, _ROOTS[version, kind], f"{kind.lower()}s", wanted):
            metadata = document["metadata"]
            if (owner := _Owner(version, kind, metadata["namespace"], metadata["name"], metadata.get("uid"))) in wanted:
                yield owner, document


def _read_kind(api: Api, root: str, resource: str, owners: Collection[_Owner]) -> Iterator[Document]:
    """Yields these owners, as far as the user can read them, and possibly other objects of their kind."""
    if len(owners) > _MAX_SINGLE_READS:
        with suppress(Forbidden):
            yield from _list(api, resource, {owner.namespace for owner in owners})
            return
    for owner in owners:
        with suppress(Forbidden, NotFound):
            yield api.get(f"{root}/namespaces/{owner.namespace}/{resource}/{quote(owner.name, safe='')}")


def _list(api: Api, resource: str, namespaces: Collection[str]) -> Iterator[Document]:
    """Lists the objects of one namespace, or of all if there are several. Raises Forbidden if the user may not."""
    namespace, *others = namespaces
    return api.in_full().list_all(resource, namespace="" if others else namespace)
