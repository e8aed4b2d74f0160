"""Keeps the commands in a message safe to paste: on one line, and for the user's cluster. A command is in backticks. Pure."""

import re
import shlex
from collections.abc import Sequence

# `kubectl delete` waits until the object is gone, and a finalizer or a node that is down can keep it for ever.
DELETE_TIMEOUT = "--timeout=5m"

_COMMAND = re.compile(r"`((?:kubectl|helm) [^`\n]+)`")
_OPERATOR = re.compile(r"( && | \| )")
_WORD = re.compile(r"\s*(?:`[^`]*`|\S)+")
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
    return _COMMAND.sub(lambda command: f"`{with_flags(command[1], flags)}`", text) if flags else text


def with_flags(command: str, flags: Sequence[str]) -> str:
    """Returns the command for the cluster that the user has selected with these kubectl flags. It may have several stages."""
    return "".join(_add_to_stage(stage, flags) for stage in _OPERATOR.split(command)) if flags else command


def delete_pod_command(namespace: str, name: str) -> str:
    return shlex.join(("kubectl", "delete", f"pod/{name}", "-n", namespace, DELETE_TIMEOUT))


def wrap(text: str, width: int) -> list[str]:
    """Breaks the text at spaces outside commands, and keeps its indentation. A longer word or command gets a line of its own."""
    lines = []
    for paragraph in text.split("\n"):
        line = ""
        indent = paragraph[: len(paragraph) - len(paragraph.lstrip(" "))]
        for word in _WORD.findall(paragraph):
            if line and len(line + word) > width:
                lines.append(line)
                line = indent + word.lstrip()
            else:
                line += word
        lines.append(line)
    return lines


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
