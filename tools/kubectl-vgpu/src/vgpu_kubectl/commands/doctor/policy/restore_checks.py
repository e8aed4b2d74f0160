"""Finds objects that have outlived their owner, as after a restore from a backup. Kubernetes deletes none of them. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from datetime import datetime

from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.pods.resource_claims import ENTRY_ANNOTATION, EXTENDED_RESOURCE_ANNOTATION
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, note, wrong
from vgpu_kubectl.commands.doctor.policy.cluster_checks import is_old
from vgpu_kubectl.markup import markup
from vgpu_kubectl.output.commands import DELETE_TIMEOUT
from vgpu_state import driver

_PAGE = markup("docs/operate/backup.md")
_GENERATED = (ENTRY_ANNOTATION, EXTENDED_RESOURCE_ANNOTATION)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Extension:
    name: str
    target_uid: str
    companions: tuple[str, ...]
    is_allocated: bool


class OrphanFinder:
    """Finds orphaned extensions and generated claims. Pass it every claim of this driver, one at a time."""

    def __init__(self, now: datetime) -> None:
        self._now = now
        self._live_pods: set[str] = set()
        self._extensions = defaultdict[str, list[_Extension]](list)
        self._unused = defaultdict[str, list[str]](list)

    def add(self, claim: Document) -> None:
        metadata, status = claim["metadata"], claim.get("status") or {}
        namespace, name, users = metadata["namespace"], metadata["name"], status.get("reservedFor") or ()
        self._live_pods.update(user.get("uid") for user in users)
        is_owned = bool(metadata.get("ownerReferences"))
        if "deletionTimestamp" in metadata:
            return
        if target := target_of_claim(claim):
            # A companion takes a moment to exit after its target. One that cannot run its command never does.
            if not is_owned or is_old(metadata.get("creationTimestamp"), self._now):
                companions = tuple(user["name"] for user in users) or (name,)
                extension = _Extension(
                    name=name, target_uid=target.pod.uid, companions=companions, is_allocated="allocation" in status
                )
                self._extensions[namespace].append(extension)
        elif not (is_owned or users) and _is_generated(metadata):
            self._unused[namespace].append(name)

    def findings(self) -> Iterator[Finding]:
        for namespace, extensions in sorted(self._extensions.items()):
            if stale := [extension for extension in extensions if extension.target_uid not in self._live_pods]:
                yield _stale_extensions(namespace, stale)
        for namespace, names in sorted(self._unused.items()):
            yield note(
                "these generated claims have no owner, and no pod uses them, but they count against ResourceQuotas: "
                + join_names([f"{namespace}/{name}" for name in sorted(names)]),
                markup(
                    t"run `kubectl delete -n {namespace} resourceclaims {' '.join(sorted(names))} {DELETE_TIMEOUT}`; see {_PAGE}"
                ),
            )


def check_missing_nodes(nodes: Collection[str]) -> Iterator[Finding]:
    """Reports nodes that have ResourceSlices, but no longer exist."""
    if names := sorted(nodes):
        selector = f"spec.driver={driver.NAME},spec.nodeName={names[0]}"
        yield wrong(
            f"these nodes do not exist, but their ResourceSlices still publish GPUs: {join_names(names)}",
            markup(t"run `kubectl delete resourceslices --field-selector {selector}`")
            + (", and the same for the other nodes" if names[1:] else "")
            + markup(t"; see {_PAGE}"),
        )


def _is_generated(metadata: Document) -> bool:
    is_of_selftest = (metadata.get("labels") or {}).get("app.kubernetes.io/name") == "vgpu-selftest"
    return is_of_selftest or any(key in (metadata.get("annotations") or {}) for key in _GENERATED)


def _stale_extensions(namespace: str, stale: Collection[_Extension]) -> Finding:
    objects = [
        *(f"pod/{pod}" for extension in stale for pod in extension.companions),
        *(f"resourceclaim/{extension.name}" for extension in stale),
    ]
    report = wrong if any(extension.is_allocated for extension in stale) else note
    return report(
        "these extensions are for pods that have terminated or no longer exist: "
        + join_names([f"{namespace}/{extension.name}" for extension in stale]),
        markup(t"run `kubectl delete -n {namespace} --ignore-not-found {' '.join(objects)} {DELETE_TIMEOUT}`; see {_PAGE}"),
    )
