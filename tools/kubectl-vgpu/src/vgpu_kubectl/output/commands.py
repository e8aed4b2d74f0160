"""Keeps the commands in a message safe to paste: on one line, and for the user's cluster. Pure."""

import re
import shlex
from collections.abc import Callable, Sequence

from vgpu_kubectl.markup import Code, Command, Markup, pieces_of

# `kubectl delete` waits until the object is gone, and a finalizer or a node that is down can keep it for ever.
DELETE_TIMEOUT = "--timeout=5m"

_OPERATOR = re.compile(r"( && | \| )")
_WORD = re.compile(r"\s*\S+")
_NAMESPACED = ("top", "who", "describe", "why", "recommend", "resize", "attach", "detach")
# Source: `helm --help`. Helm has no --cluster, and rejects it. That is safer than to run on the context's cluster.
_HELM_FLAGS = {
    "--context": "--kube-context",
    "--kubeconfig": "--kubeconfig",
    "--cluster": "--cluster",
    "--server": "--kube-apiserver",
    "-s": "--kube-apiserver",
    "--as": "--kube-as-user",
    "--as-group": "--kube-as-group",
    "--certificate-authority": "--kube-ca-file",
    "--tls-server-name": "--kube-tls-server-name",
    "--insecure-skip-tls-verify": "--kube-insecure-skip-tls-verify",
}


def add_flags(text: str, flags: Sequence[str]) -> str:
    """Adds kubectl's global flags, such as --context=staging, to each command of kubectl or Helm that lacks them.

    A command without arguments, such as `kubectl apply`, is only mentioned, and stays as it is.
    """
    return _change_commands(text, lambda command: with_flags(command, flags)) if flags else text


def add_namespace(text: str, namespace: str) -> str:
    """Adds the namespace to each command of the plugin that depends on one and names none. Those of kubectl name theirs."""
    return _change_commands(text, lambda command: _with_namespace(command, namespace)) if namespace else text


def with_flags(command: str, flags: Sequence[str]) -> str:
    """Returns the command for the cluster that the user has selected with these kubectl flags. It may have several stages."""
    return "".join(_add_to_stage(stage, flags) for stage in _OPERATOR.split(command)) if flags else command


def delete_pod_command(namespace: str, name: str) -> str:
    return shlex.join(("kubectl", "delete", f"pod/{name}", "-n", namespace, DELETE_TIMEOUT))


def wrap(text: str, width: int) -> list[str]:
    """Breaks the text at spaces outside code, and keeps its indentation. A longer word or command gets a line of its own."""
    # Code has no spaces in this copy of the text, which has the same length.
    solid = "".join("_" * len(str(piece)) if isinstance(piece, Code) else str(piece) for piece in pieces_of(text))
    lines = []
    start = 0
    for paragraph in solid.split("\n"):
        line = ""
        indent = paragraph[: len(paragraph) - len(paragraph.lstrip(" "))]
        for match in _WORD.finditer(solid, start, start + len(paragraph)):
            word = text[match.start() : match.end()]
            if line and len(line + word) > width:
                lines.append(line)
                line = indent + word.lstrip()
            else:
                line += word
        lines.append(line)
        start += len(paragraph) + 1
    return lines


def _change_commands(text: str, change: Callable[[str], str]) -> Markup:
    return Markup(*(Command(change(piece.text)) if isinstance(piece, Command) else piece for piece in pieces_of(text)))


def _with_namespace(command: str, namespace: str) -> str:
    match command.split():
        case ["kubectl", "vgpu", verb, *words] if verb in _NAMESPACED and not {"-n", "-A"}.intersection(words):
            return f"{command} -n {namespace}"
        case _:
            return command


def _add_to_stage(stage: str, flags: Sequence[str]) -> str:
    command, separator, of_container = stage.partition(" -- ")
    words = command.split()
    if len(words) < 3 or words[0] not in ("kubectl", "helm"):
        return stage
    quoted = map(shlex.quote, flags if words[0] == "kubectl" else _for_helm(flags))
    return " ".join([command, *(flag for flag in quoted if f" {flag} " not in f"{command} ")]) + separator + of_container


def _for_helm(flags: Sequence[str]) -> list[str]:
    parts = (flag.partition("=") for flag in flags)
    return [f"{_HELM_FLAGS[name]}{equals}{value}" for name, equals, value in parts if name in _HELM_FLAGS]
