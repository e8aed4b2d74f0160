"""Finds the tool that manages an object: Helm, a GitOps tool or an operator. Pure.

Such a tool undoes a direct change. With server-side apply, which Helm 4 uses, its next update fails with a conflict instead.
"""

import re

from vgpu_kube.documents import Document

HELM_RELEASE = "meta.helm.sh/release-name"
# Labels and annotations whose value starts with the name of the source.
_GITOPS_KEYS = {
    "helm.toolkit.fluxcd.io/name": "the Flux HelmRelease",
    "kustomize.toolkit.fluxcd.io/name": "the Flux Kustomization",
    "argocd.argoproj.io/tracking-id": "the Argo CD application",
    "argocd.argoproj.io/instance": "the Argo CD application",
}
_MANAGED_BY = "app.kubernetes.io/managed-by"
_NAME = re.compile(r"[\w./-]{0,63}", re.ASCII)


def find_manager(document: Document) -> str:
    """Names what manages the object, such as "the Helm release web". Empty if nothing shows that anything does.

    Pass the topmost object, because pods and ReplicaSets inherit these marks.
    """
    metadata = document.get("metadata") or {}
    marks = _marks(metadata)
    appliers = (entry for entry in _spec_writers(metadata) if entry.get("operation") == "Apply")
    candidates = (
        *(f"{_name(owner['kind']).lower()}/{_name(owner['name'])}" for owner in metadata.get("ownerReferences") or ()),
        find_gitops_tool(document),
        f"the Helm release {_name(marks[HELM_RELEASE])}" if HELM_RELEASE in marks else "",
        _name(marks.get(_MANAGED_BY, "")),
        *(f"the field manager {_name(entry.get('manager', ''))}" for entry in appliers),
    )
    return next(filter(None, candidates), "").strip()


def find_gitops_tool(document: Document) -> str:
    """Names the Flux or Argo CD object from which it comes. Empty if there is none."""
    metadata = document.get("metadata") or {}
    marks = _marks(metadata)
    named = (f"{tool} {_name(marks[key])}".strip() for key, tool in _GITOPS_KEYS.items() if key in marks)
    # Before 3.0, Argo CD marks objects only with a label that charts set too.
    is_of_argo = any(entry.get("manager", "").startswith("argocd-") for entry in _spec_writers(metadata))
    return next(named, "Argo CD" if is_of_argo else "")


def _marks(metadata: Document) -> dict[str, str]:
    return {**(metadata.get("labels") or {}), **(metadata.get("annotations") or {})}


def _spec_writers(metadata: Document) -> list[Document]:
    return [entry for entry in metadata.get("managedFields") or () if "f:spec" in (entry.get("fieldsV1") or ())]


def _name(text: str) -> str:
    """Returns the name at the start of the text. An annotation can contain anything, including text that looks like a command."""
    match = _NAME.match(text)
    return match[0] if match else ""
