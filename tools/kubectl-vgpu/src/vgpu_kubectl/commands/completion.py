"""What a shell offers when the user presses Tab after `kubectl vgpu`.

kubectl's own completion, for any shell, runs the program `kubectl_complete-vgpu` with the words so far. It prints a line for each
candidate. The last line tells the shell not to offer files.

Source: kubernetes pkg/cmd/plugin/plugin_completion.go; cobra, ShellCompDirectiveNoFileComp.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from vgpu_kubectl.api import Api, open_api
from vgpu_kubectl.commands.parser import cluster_parser
from vgpu_kubectl.doctor.node_checks import LABEL
from vgpu_kubectl.errors import ApiFailed

_NO_FILES = ":4"
_MOST = 500
_OPTION = re.compile(r"(?<![\w-])--[a-z][a-z-]*")
_OF_PODS, _OF_NODES = ("why", "describe"), ("who", "doctor", "bundle", "selftest")


def known_options() -> dict[str, list[str]]:
    """The long options of each command."""
    commands = cluster_parser().get_default("commands")
    return {name: sorted(set(_OPTION.findall(parser.format_help()))) for name, parser in commands.items()}


def complete(words: Sequence[str]) -> list[str]:
    """The lines for the shell. The last word is the one that the user has begun."""
    *before, begun = words or [""]
    return [*sorted(one for one in _candidates(before, begun) if one.startswith(begun)), _NO_FILES]


def _candidates(before: Sequence[str], begun: str) -> Iterable[str]:
    options = known_options()
    if not before:
        return options
    if before[-1] in ("-o", "--output"):
        return ("json", "yaml")
    if begun.startswith("-"):
        return options.get(before[0], ())
    return _names(before)


def _names(before: Sequence[str]) -> list[str]:
    """Pods or nodes of the cluster that the user has named so far. None if it does not answer."""
    namespace = _value(before, "-n", "--namespace")
    flags = [f"{name}={value}" for name in ("--context", "--kubeconfig") if (value := _value(before, name))]
    try:
        with open_api(flags, namespace=namespace) as api:
            return list(islice(_read_names(api, before[0]), _MOST))
    except ApiFailed:
        return []


def _read_names(api: Api, command: str) -> Iterator[str]:
    if command in _OF_PODS:
        return (pod["metadata"]["name"] for pod in api.list_mine("pods"))
    if command in _OF_NODES:
        return (node["metadata"]["name"] for node in api.list_everywhere("nodes", labelSelector=f"{LABEL}=true"))
    if command == "quiet":  # for nodes without the stack
        return (node["metadata"]["name"] for node in api.list_everywhere("nodes"))
    return iter(())


def _value(words: Sequence[str], *names: str) -> str:
    """The value of an option among the words, as "--name value" or "--name=value"."""
    for word, following in zip(words, [*words[1:], ""], strict=True):
        if word in names:
            return following
        if word.partition("=")[0] in names:
            return word.partition("=")[2]
    return ""
