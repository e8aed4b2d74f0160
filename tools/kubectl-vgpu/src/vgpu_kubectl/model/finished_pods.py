"""Finds the finished pods that block a named claim, by a defect of Kubernetes. Pure.

While the claim stays allocated for another pod, Kubernetes reserves it for the finished pod and releases it again, without end.
The scheduler's own reservation for a new pod then fails with a conflict.

Source: kubernetes, pkg/controller/resourceclaim/controller.go (podNeedsWork and syncClaim), and kubernetes#141274
"""

from collections.abc import Callable, Iterable, Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation

REMEDY = Explanation(
    "save their logs, and delete them",
    markup("a Job's ttlSecondsAfterFinished deletes them for you: docs/use/claim-options.md#finished-pods-on-a-shared-claim"),
)
_MAX_NAMED = 5


class FinishedPods:
    """The finished pods that still name a claim. Pass it the pods, and then the claims."""

    def __init__(self, pods: Iterable[Document] = ()) -> None:
        self._by_claim: dict[tuple[str, str], set[str]] = {}
        for pod in pods:
            self._add(pod)

    def note_pods(self, pods: Iterable[Document]) -> Iterator[Document]:
        """Records each pod, and yields it for the next reader."""
        for pod in pods:
            self._add(pod)
            yield pod

    def blocking(self, claim: Document) -> list[str]:
        """Returns the names of the finished pods that block the claim."""
        metadata = fields.mapping(claim, "metadata")
        finished = self._by_claim.get((metadata.get("namespace", ""), metadata.get("name", "")), set())
        has_other_user = any(consumer["name"] not in finished for consumer in fields.reserved_for(claim))
        return sorted(finished) if has_other_user else []

    def _add(self, pod: Document) -> None:
        metadata = pod["metadata"]
        if fields.has_terminated(pod) and pod["spec"].get("nodeName") and "deletionTimestamp" not in metadata:
            for entry in fields.sequence(pod, "spec", "resourceClaims"):
                if name := entry.get("resourceClaimName"):
                    self._by_claim.setdefault((metadata["namespace"], name), set()).add(metadata["name"])


def explain_blocked_claims(claims: Iterable[Document], list_pods: Callable[[], Iterable[Document]]) -> Iterator[Explanation]:
    """Yields a reason for each claim of a waiting pod that finished pods block. It lists pods only if a claim is in use."""
    in_use = [claim for claim in claims if fields.reserved_for(claim)]
    finished = FinishedPods(list_pods() if in_use else ())
    for claim in in_use:
        if names := finished.blocking(claim):
            yield (
                Explanation(
                    f"finished pods still name its claim {claim['metadata']['name']}, so Kubernetes keeps rewriting that claim: "
                    f"{', '.join(names[:_MAX_NAMED])}{' and others' if names[_MAX_NAMED:] else ''}",
                    REMEDY,
                )
            )
