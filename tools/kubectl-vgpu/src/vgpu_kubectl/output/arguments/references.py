"""Parses references to pods and nodes in the forms that kubectl accepts. Pure."""

from __future__ import annotations

from argparse import ArgumentTypeError

from vgpu_kubectl.model.objects import names
from vgpu_state import ids
from vgpu_state.errors import MalformedInput

POD = ("pod", "pods", "po")
NODE = ("node", "nodes", "no")
_CONTROLLERS = ("deployment", "deploy", "statefulset", "sts", "daemonset", "ds", "replicaset", "rs", "job", "cronjob")


def without_kind(text: str, kinds: tuple[str, ...]) -> str:
    """NAME for KIND/NAME, and any other text unchanged."""
    kind, slash, name = text.partition("/")
    return name if slash and kind.lower() in kinds else text


def parse_node(text: str) -> str:
    """The name in NAME or node/NAME. An empty text selects no node.

    Raises:
        ArgumentTypeError: the name is invalid.
    """
    return text and names.parse_node(without_kind(text, NODE))


def parse_pod(text: str) -> str:
    """NAME for NAME and pod/NAME. NAMESPACE/NAME, as `top` prints it, is returned unchanged.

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
