"""Parses references to pods, workloads and nodes in the forms that kubectl accepts. Pure."""

from argparse import ArgumentTypeError

from vgpu_kubectl.model.objects import names
from vgpu_state import ids
from vgpu_state.errors import MalformedInput

POD = ("pod", "pods", "po")
NODE = ("node", "nodes", "no")
_CONTROLLERS = ("deployment", "deploy", "statefulset", "sts", "daemonset", "ds", "replicaset", "rs", "job", "cronjob")

_SHORT_NAMES = {
    "Deployment": "deploy",
    "StatefulSet": "sts",
    "DaemonSet": "ds",
    "ReplicaSet": "rs",
    "ReplicationController": "rc",
    "Job": "job",
    "CronJob": "cj",
}
_KINDS = {word: kind for kind, short in _SHORT_NAMES.items() for word in (kind.lower(), f"{kind.lower()}s", short)}
_GROUPS = ("", "apps", "v1.apps", "batch", "v1.batch")


def workload_kind(word: str) -> str:
    """Returns the kind for kubectl's forms such as deploy, jobs or statefulset.apps, and "" for any other word."""
    name, _, group = word.lower().partition(".")
    return _KINDS.get(name, "") if group in _GROUPS else ""


def may_be_namespace(word: str) -> bool:
    """Returns whether WORD/NAME can name a pod, although the word is also a workload's kind.

    Namespaces such as `jobs` are common.
    """
    return word in _KINDS and word not in _CONTROLLERS


def without_kind(text: str, kinds: tuple[str, ...]) -> str:
    """Returns NAME for KIND/NAME, and any other text unchanged."""
    kind, slash, name = text.partition("/")
    return name if slash and kind.lower() in kinds else text


def parse_node(text: str) -> str:
    """Returns the name in NAME or node/NAME. An empty text selects no node.

    Raises:
        ArgumentTypeError: the name is invalid.
    """
    return text and names.parse_node(without_kind(text, NODE))


def parse_pod_or_workload(text: str) -> str:
    """Works like `parse_pod`, but returns KIND/NAME of a workload unchanged.

    Raises:
        ArgumentTypeError: the name is invalid, or refers to another kind.
    """
    prefix, slash, name = text.partition("/")
    if not (slash and workload_kind(prefix)):
        return parse_pod(text)
    try:
        ids.parse_pod_name(name)
    except MalformedInput as error:
        raise ArgumentTypeError(f"{name!r} is not a valid name of a {workload_kind(prefix)}; use -n for a namespace") from error
    return text


def parse_pod(text: str) -> str:
    """Returns NAME for NAME and pod/NAME. NAMESPACE/NAME, as `top` prints it, is returned unchanged.

    Raises:
        ArgumentTypeError: the name is invalid, or refers to another kind.
    """
    reference = without_kind(text, POD)
    prefix, slash, name = reference.rpartition("/")
    if prefix in NODE:
        raise ArgumentTypeError(f"{text!r} is not a pod; for a node, use `kubectl vgpu who` or `kubectl vgpu doctor`")
    if prefix.partition(".")[0] in _CONTROLLERS:
        raise ArgumentTypeError(f"{text!r} is not a pod; name one of its pods, and use -n for another namespace")
    if slash:
        names.parse_namespace(prefix)
    try:
        ids.parse_pod_name(name)
    except MalformedInput as error:
        raise ArgumentTypeError(str(error)) from error
    return reference
