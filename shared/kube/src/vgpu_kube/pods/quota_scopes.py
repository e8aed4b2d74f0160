"""Whether a pod is in the scopes of a ResourceQuota. Pure.

Source: kubernetes pkg/quota/v1/evaluator/core/pods.go.
"""

from vgpu_kube import fields
from vgpu_kube.documents import Document, JsonObject
from vgpu_kube.scheduling.nodes import PREFERRED, REQUIRED


def is_in_scope(pod: Document, quota: Document) -> bool:
    """Whether the pod matches all `scopes` of the quota and its `scopeSelector`."""
    spec = quota["spec"]
    named = [{"scopeName": name, "operator": "Exists"} for name in spec.get("scopes") or ()]
    return all(_matches(pod, scope) for scope in (*named, *fields.sequence(spec, "scopeSelector", "matchExpressions")))


def _matches(pod: Document, scope: Document) -> bool:
    name, spec = str(scope["scopeName"]), JsonObject(doc=pod["spec"])
    match name:
        case "Terminating" | "NotTerminating":
            return spec.has("activeDeadlineSeconds") == (name == "Terminating")
        case "BestEffort" | "NotBestEffort":  # the API server sets the class before validating admission
            return (JsonObject(doc=pod).inner("status").text_or_none("qosClass") == "BestEffort") == (name == "BestEffort")
        case "PriorityClass":
            own = spec.text_or_none("priorityClassName")
            is_listed = own in (scope.get("values") or ())
            return {"In": is_listed, "NotIn": not is_listed, "Exists": bool(own), "DoesNotExist": not own}[scope["operator"]]
        case "CrossNamespacePodAffinity":
            return any(_crosses_namespaces(spec.inner("affinity").inner(kind)) for kind in ("podAffinity", "podAntiAffinity"))
    return False


def _crosses_namespaces(affinity: JsonObject) -> bool:
    terms = affinity.entries(REQUIRED)
    terms += [weighted.inner("podAffinityTerm") for weighted in affinity.entries(PREFERRED)]
    return any(term.doc.get("namespaces") or term.has("namespaceSelector") for term in terms)
