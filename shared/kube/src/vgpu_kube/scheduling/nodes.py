"""On which nodes a pod may run, apart from its GPUs: labels, affinity, taints, and nodes that are cordoned. Pure.

Source: Kubernetes' documentation, "Assigning Pods to Nodes" and "Taints and Tolerations".
"""

import re
from collections.abc import Iterable, Sequence

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_state.driver import STARTUP_TAINT

# The two kinds of rules of any affinity.
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"

_BLOCKING_EFFECTS = ("NoSchedule", "NoExecute")
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,18}")  # as a toleration compares it: without a plus sign or leading zeros
STARTING = "it still has the startup taint"
_HELD = "it is held for a pod that preempts others there"


def obstacle(pod: Document, node: Document) -> str | None:
    """Why the pod may not run on the node, such as "it is cordoned". None if it may."""
    labels, spec = fields.labels(node), node.get("spec") or {}
    tolerations = pod["spec"].get("tolerations") or ()
    if spec.get("unschedulable") and not any(_tolerates(toleration, _CORDONED) for toleration in tolerations):
        return "it is cordoned"
    for name, value in fields.mapping(pod, "spec", "nodeSelector").items():
        if labels.get(name) != value:
            return f"it lacks the label {name}={value} of the pod's nodeSelector"
    blocking = untolerated(spec.get("taints") or (), tolerations)
    if taints := [taint for taint in blocking if taint["key"] not in (STARTUP_TAINT, holds.KEY)]:
        value = f"={taints[0]['value']}" if taints[0].get("value") else ""
        return f"the pod does not tolerate its taint {taints[0]['key']}{value}"
    affinity = fields.mapping(pod, "spec", "affinity", "nodeAffinity")
    if not selects_node(affinity.get(REQUIRED), node):
        return "the pod's node affinity excludes it"
    # These come last, because they clear by themselves.
    return next((STARTING if taint["key"] == STARTUP_TAINT else _HELD for taint in blocking), None)


def untolerated(taints: Iterable[Document], tolerations: Sequence[Document]) -> list[Document]:
    """The taints of a node or device that prevent scheduling."""
    return [
        taint
        for taint in taints
        if taint.get("effect") in _BLOCKING_EFFECTS and not any(_tolerates(toleration, taint) for toleration in tolerations)
    ]


def avoids(pod: Document, node: Document) -> bool:
    """Whether the node has a PreferNoSchedule taint that the pod does not tolerate."""
    tolerations, taints = pod["spec"].get("tolerations") or (), fields.sequence(node, "spec", "taints")
    return any(
        taint.get("effect") == "PreferNoSchedule" and not any(_tolerates(toleration, taint) for toleration in tolerations)
        for taint in taints
    )


def required_features(pod: Document) -> frozenset[str]:
    """Returns the features that a node must list in `status.declaredFeatures` to run the pod.

    Source: k8s.io/component-helpers, nodedeclaredfeatures/features, each feature's `InferForScheduling`.
    """
    spec, containers = pod["spec"], fields.containers(pod)
    actions = (rule.get("action") for container in containers for rule in container.get("restartPolicyRules") or ())
    mounts = (mount for container in containers for mount in container.get("volumeMounts") or ())
    needs = {
        "RestartAllContainersOnContainerExits": "RestartAllContainers" in actions,
        "UserNamespacesHostNetworkSupport": spec.get("hostNetwork") and spec.get("hostUsers") is False,
        "VolumeBindMountOptions": any(mount.get("bindMountOptions") for mount in mounts),
    }
    return frozenset(feature for feature, is_needed in needs.items() if is_needed)


def is_selected(spec: Document, node: Document) -> bool:
    """Returns whether the node meets both the nodeSelector and the required node affinity of a pod's spec."""
    required = fields.mapping(spec, "affinity", "nodeAffinity", REQUIRED)
    return fields.mapping(spec, "nodeSelector").items() <= fields.labels(node).items() and selects_node(required, node)


def selects_node(selector: Document | None, node: Document) -> bool:
    """Whether a NodeSelector allows the node. None allows all."""
    terms, metadata = (selector or {}).get("nodeSelectorTerms"), node["metadata"]
    return not terms or any(_matches(term, metadata["name"], metadata.get("labels") or {}) for term in terms)


def selects_labels(selector: Document, labels: Document) -> bool:
    """Whether a LabelSelector matches."""
    by_expression = (_holds(expression, labels.get(expression["key"])) for expression in selector.get("matchExpressions") or ())
    return all(labels.get(key) == value for key, value in (selector.get("matchLabels") or {}).items()) and all(by_expression)


_CORDONED: Document = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}


def has_startup_taint(node: Document) -> bool:
    return any(taint["key"] == STARTUP_TAINT for taint in fields.sequence(node, "spec", "taints"))


def _tolerates(toleration: Document, taint: Document) -> bool:
    if toleration.get("effect") not in (None, "", taint["effect"]) or toleration.get("key") not in (None, "", taint["key"]):
        return False
    operator, tolerated, value = toleration.get("operator"), toleration.get("value", ""), taint.get("value", "")
    if operator in ("Gt", "Lt"):
        return all(map(_INTEGER.fullmatch, (value, tolerated))) and _compares(operator, int(value), int(tolerated))
    return operator == "Exists" or tolerated == value


def _matches(term: Document, name: str, labels: Document) -> bool:
    by_label = [_holds(expression, labels.get(expression["key"])) for expression in term.get("matchExpressions") or ()]
    by_field = [_holds(expression, name) for expression in term.get("matchFields") or ()]
    return bool(by_label or by_field) and all([*by_label, *by_field])


def _holds(expression: Document, value: str | None) -> bool:
    values: Sequence[str] = expression.get("values") or ()
    match expression["operator"]:
        case "In":
            return value in values
        case "NotIn":
            return value not in values
        case "Exists":
            return value is not None
        case "DoesNotExist":
            return value is None
        case operator:
            return _is_number(value) and _is_number(values[0]) and _compares(operator, int(value or 0), int(values[0]))


def _compares(operator: str, value: int, limit: int) -> bool:
    return value > limit if operator == "Gt" else value < limit


def _is_number(text: str | None) -> bool:
    return text is not None and text.removeprefix("-").isdecimal()
