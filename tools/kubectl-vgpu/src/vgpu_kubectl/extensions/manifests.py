"""The ResourceClaim of an extension, and the companion pod that holds it. Both have the same name.

Users can apply them from `--dry-run -o yaml`. They fit only one pod, whose UID they contain, and need their ownerReferences.
"""

from collections.abc import Sequence
from functools import partial

from vgpu_kube import extension, fields
from vgpu_kube.cel.matching import minor_selector
from vgpu_kube.documents import Document
from vgpu_kube.quantity import parse_exactly
from vgpu_kube.scheduling.nodes import REQUIRED
from vgpu_kubectl.extensions.plan import Addition
from vgpu_kubectl.extensions.target import Target, containers_of, inherited_request
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_state.objects import backup

_ENTRY = "extension"
_LABELS = {"app.kubernetes.io/name": "vgpu-extension", **backup.EXCLUDED}  # base/extensions.yaml selects the name
_INHERITED = ("tolerations", "priorityClassName", "schedulerName", "imagePullSecrets")
_MAX_NAME = 63
_NOBODY = 65534
_ADMITTED_BY_SCC = "openshift.io/scc"
_RESTRICTED_SCC = {"openshift.io/required-scc": "restricted-v2"}


def plan_name(target: Target, suffix: str) -> str:
    ending = f"-vgpu-{suffix}"
    return target.name[: _MAX_NAME - len(ending)].rstrip(".-") + ending


def plan_claim(name: str, target: Target, addition: Addition) -> Document:
    """Returns the extension's claim. It selects the GPU by number, because most users cannot read the UUID in ResourceSlices."""
    own = next((inherited_request(share) for share in target.shares if share.gpu == addition.gpu), {})
    amounts = {"memory": format_quantity(addition.size.memory_bytes), "cores": str(addition.size.cores_percent)}
    terms = [("!=", share.gpu) for share in target.shares] if addition.gpu is None else [("==", addition.gpu)]
    request = {
        "deviceClassName": own.get("deviceClassName", "vgpu-manager"),
        "capacity": {"requests": amounts},
        "selectors": [{"cel": {"expression": minor_selector(*term)}} for term in terms],
        "tolerations": own.get("tolerations"),
    }
    requests = [{"name": _ENTRY, "exactly": {key: value for key, value in request.items() if value}}]
    config = extension.config_entry(pod=target.name, pod_uid=target.pod["metadata"]["uid"], container=target.container)
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaim",
        "metadata": _metadata(name, target),
        "spec": {"devices": {"requests": requests, "config": [config]}},
    }


def plan_companion(name: str, target: Target, *, image: str | None = None, limit_ranges: Sequence[Document]) -> Document:
    """Returns a pod that meets the restricted Pod Security Standard.

    Its default image is the target's, which the node already has.

    OpenShift assigns its user. The target's may need an SCC that only the target's service account has.
    """
    spec, container = target.pod["spec"], containers_of(target.pod)[target.container]
    security = (spec.get("securityContext") or {}) | (container.get("securityContext") or {})
    # Not nodeName: it bypasses the scheduler, which allocates the claim.
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [target.node]}]}
    has_scc = _ADMITTED_BY_SCC in fields.annotations(target.pod)
    user = {} if has_scc else {"runAsUser": security.get("runAsUser") or _NOBODY}
    # An injected proxy would keep the companion running after its target has exited.
    labels = _LABELS | {"sidecar.istio.io/inject": "false"}
    # Karpenter ignores matchFields. It would consolidate the node, and the target's replacement would have its original size.
    annotations = {"linkerd.io/inject": "disabled", "karpenter.sh/do-not-disrupt": "true"} | (_RESTRICTED_SCC if has_scc else {})
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {**_metadata(name, target), "labels": labels, "annotations": annotations},
        "spec": {
            **{key: spec[key] for key in _INHERITED if spec.get(key)},
            "affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}},
            "restartPolicy": "OnFailure",
            "terminationGracePeriodSeconds": 2,  # 0 would make every deletion a forced one
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "securityContext": {"runAsNonRoot": True, **user, "seccompProfile": {"type": "RuntimeDefault"}},
            "resourceClaims": [{"name": _ENTRY, "resourceClaimName": name}],
            "containers": [_container(image or container["image"], limit_ranges)],
        },
    }


def owned_by(pod: Document) -> Document:
    """Returns the metadata that makes the pod an object's controller.

    With `controller`, `kubectl drain` evicts a companion without --force, and Kubernetes deletes a claim whose owner has exited.
    """
    owner = {"apiVersion": "v1", "kind": "Pod", "name": pod["metadata"]["name"], "uid": pod["metadata"]["uid"]}
    return {"ownerReferences": [{**owner, "controller": True}]}


def _metadata(name: str, target: Target) -> Document:
    return {"name": name, "namespace": target.pod["metadata"]["namespace"], "labels": _LABELS, **owned_by(target.pod)}


def _container(image: str, limit_ranges: Sequence[Document]) -> Document:
    return {
        "name": "companion",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": list(extension.COMPANION_COMMAND),
        "workingDir": "/",
        # CUDA images set this to `all`, for which NVIDIA's container runtime would inject every GPU.
        "env": [{"name": "NVIDIA_VISIBLE_DEVICES", "value": "void"}],
        "resources": {"claims": [{"name": _ENTRY}], **_resources(limit_ranges)},
        "securityContext": {"readOnlyRootFilesystem": True, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }


def _resources(limit_ranges: Sequence[Document]) -> Document:
    """Returns requests and limits that the LimitRanges allow. A ResourceQuota may require them."""
    rules = [
        rule
        for limit_range in limit_ranges
        for rule in limit_range["spec"].get("limits") or ()
        if rule["type"] in ("Container", "Pod")
    ]

    def allowed(resource: str, amount: str) -> str:
        value = partial(parse_exactly, field=resource)
        minimums: list[str] = [(rule.get("min") or {}).get(resource, "0") for rule in rules]
        maximums: list[str] = [(rule.get("max") or {}).get(resource, amount) for rule in rules]
        return max([min([amount, *maximums], key=value), *minimums], key=value)

    # A default for an extended resource, such as manager.nvidia.com/memory, would give the companion a GPU of its own.
    defaults = (name for rule in rules for kind in ("default", "defaultRequest") for name in rule.get(kind) or ())
    limits = {"cpu": allowed("cpu", "100m"), "memory": allowed("memory", "32Mi")} | {
        name: "0" for name in defaults if "/" in name
    }
    has_ratio = any("cpu" in (rule.get("maxLimitRequestRatio") or {}) for rule in rules)
    return {"requests": limits if has_ratio else limits | {"cpu": allowed("cpu", "1m")}, "limits": limits}
