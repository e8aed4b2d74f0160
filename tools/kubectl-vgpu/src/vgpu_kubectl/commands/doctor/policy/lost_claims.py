"""Finds running pods whose claim was deleted or deallocated. They keep devices that Kubernetes considers free. Pure."""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.advice.risks import DELETION
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, wrong
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model import usability

_PAGE = markup("docs/operate/security.md#claims-of-running-pods")


class _User(NamedTuple):
    pod: str
    uid: str
    node: str


class LostClaimFinder:
    """Finds lost claims in three passes: the pods, the claims of all drivers, and the affected namespaces' pods again.

    The lists are from different moments. A claim is lost only if its pod ran both before and after the claims were listed.
    """

    def __init__(self) -> None:
        self._unreserved: dict[tuple[str, str], set[_User]] = {}  # by the claim's namespace and name

    def note_pods(self, pods: Iterable[Document]) -> Iterator[Document]:
        """Records the claims of each running pod, and yields the pod for the next reader."""
        for pod in pods:
            if _is_running(pod):
                for claim in usability.containers_by_claim(pod):
                    self._unreserved.setdefault((pod["metadata"]["namespace"], claim), set()).add(_user(pod))
            yield pod

    def add(self, claim: Document) -> None:
        key = claim["metadata"]["namespace"], claim["metadata"]["name"]
        users, consumers = self._unreserved.pop(key, set()), fields.reserved_for(claim)
        if any(consumer["resource"] != "pods" for consumer in consumers):  # a reservation for a PodGroup does not name its pods
            return
        names = {consumer["name"] for consumer in consumers}
        if unreserved := {user for user in users if user.pod not in names}:
            self._unreserved[key] = unreserved

    def keep_nodes(self, nodes: Collection[str]) -> None:
        """Discards the pods of all other nodes.

        A pod does not name its claim's driver, so only its node shows that it may be ours.
        """
        kept = {key: {user for user in users if user.node in nodes} for key, users in self._unreserved.items()}
        self._unreserved = {key: users for key, users in kept.items() if users}

    def namespaces(self) -> set[str]:
        return {namespace for namespace, _ in self._unreserved}

    def findings(self, current_pods: Iterable[Document]) -> Iterator[Finding]:
        """Reports the pods that still run without their claim. `current_pods` must have been listed after the claims."""
        lost = [
            f"{pod['metadata']['namespace']}/{pod['metadata']['name']} (claim {claim})"
            for pod in filter(_is_running, current_pods)
            for claim in usability.containers_by_claim(pod)
            if _user(pod) in self._unreserved.get((pod["metadata"]["namespace"], claim), ())
        ]
        if lost:
            yield wrong(
                markup(
                    t"these running pods have lost a ResourceClaim, so the scheduler, budgets and `kubectl vgpu top` do not "
                    t"count its devices: {join_names(sorted(lost))}"
                ),
                markup(
                    t"delete these pods, because other pods can be allocated the same GPUs and then cannot start; risk: "
                    t"{DELETION}; see {_PAGE}"
                ),
            )


def _is_running(pod: Document) -> bool:
    return fields.phase(pod) == "Running" or bool(usability.running_containers(pod))


def _user(pod: Document) -> _User:
    return _User(pod["metadata"]["name"], pod["metadata"].get("uid", ""), pod["spec"].get("nodeName", ""))
