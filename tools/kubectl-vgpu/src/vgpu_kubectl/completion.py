"""Shell completion for `kubectl vgpu`.

kubectl's own completion, for any shell, runs the program `kubectl_complete-vgpu` with the words so far. It prints a line for each
candidate. The last line disables the shell's completion of file names.

Source: kubernetes pkg/cmd/plugin/plugin_completion.go; cobra, ShellCompDirectiveNoFileComp.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from vgpu_kubectl.extensions.lookup import find_target
from vgpu_kubectl.extensions.target import containers_of
from vgpu_kubectl.model.installed.workloads import LABEL
from vgpu_kubectl.output.arguments.flags import split_global_flags
from vgpu_kubectl.output.arguments.order import normalize_arguments, operand_positions
from vgpu_kubectl.parser import cluster_parser
from vgpu_kubectl.transport.api import Api, open_api
from vgpu_kubectl.transport.errors import ApiFailed

_NO_FILES = ":4"
_MAX_LISTED = 500
_OPTION = re.compile(r"(?<![\w-])--[a-z][a-z-]*")
_OF_PODS, _OF_NODES = ("why", "describe"), ("top", "who", "doctor", "bundle", "selftest")
_CHANGES = ("resize", "attach", "detach")
_CONTAINER = ("-c", "--container")
_FREE_TEXT = ("--memory", "--cores", "--timeout", "--image", "--min-observation")


def known_options() -> dict[str, list[str]]:
    """Returns the long options of each command."""
    commands = cluster_parser().get_default("commands")
    return {name: sorted(set(_OPTION.findall(parser.format_help()))) for name, parser in commands.items()}


def complete(words: Sequence[str]) -> list[str]:
    """Returns the lines for the shell. The last word is the one that the user is typing."""
    *before, typed = words or [""]
    return [*sorted(candidate for candidate in _candidates(before, typed) if candidate.startswith(typed)), _NO_FILES]


def _candidates(before: Sequence[str], begun: str) -> Iterable[str]:
    options = known_options()
    parser, (flags, before) = cluster_parser(), split_global_flags(before)
    if before and not split_global_flags([before[-1], ""])[1]:  # the user is typing such a flag's value
        return ()
    if not operand_positions(before, parser):
        return options if operand_positions([*before, ""], parser) else ()
    before = normalize_arguments(before, parser)
    if before[-1] in ("-o", "--output"):
        return ("csv", "json", "yaml") if before[0] == "report" else ("json", "yaml")
    if begun.startswith("-"):
        return options.get(before[0], ())
    if before[-1] in _FREE_TEXT or before[0] == "report":
        return ("namespace", "label:") if before[-1] == "--by" else ()
    kind = "pod/" if before[0] in (*_CHANGES, *_OF_PODS) else "node/"
    prefix = kind if begun.startswith(kind) else ""
    return [prefix + name for name in _names(before, flags)]


def _names(before: Sequence[str], global_flags: Sequence[str]) -> list[str]:
    """Returns the pods or nodes of the cluster that the words select, or nothing if that cluster is unreachable."""
    namespace = _value(before, "-n", "--namespace")
    flags = [f"{name}={value}" for name in ("--context", "--kubeconfig") if (value := _value(before, name))]
    try:
        with open_api([*flags, *global_flags], namespace=namespace) as api:
            names = _read_for_change(api, before) if before[0] in _CHANGES else _read_names(api, before[0])
            return list(islice(names, _MAX_LISTED))
    except ApiFailed:
        return []


def _read_for_change(api: Api, before: Sequence[str]) -> Iterable[str]:
    """Returns the running pods with claims, or the containers or GPUs of the pod that is already named."""
    running = api.list_mine("pods", fieldSelector="status.phase=Running")
    pods = {pod["metadata"]["name"]: pod for pod in running if pod["spec"].get("resourceClaims")}
    if before[-1] not in (*_CONTAINER, "--gpu"):
        return pods
    pod = next((name for word in before[1:] if (name := word.removeprefix("pod/")) in pods), None)
    if pod and before[-1] in _CONTAINER:
        return containers_of(pods[pod])
    if pod and before[0] != "attach":
        return [str(share.gpu) for share in find_target(api, pod, _value(before, *_CONTAINER) or None).shares]
    return ()


def _read_names(api: Api, command: str) -> Iterator[str]:
    if command in _OF_PODS:
        return (pod["metadata"]["name"] for pod in api.list_mine("pods"))
    if command in _OF_NODES:
        labelled = list(islice(api.list_everywhere("nodes", labelSelector=f"{LABEL}=true"), _MAX_LISTED))
        return (node["metadata"]["name"] for node in labelled or api.list_everywhere("nodes"))  # a site may use another label
    if command == "quiet":  # for nodes without the stack
        return (node["metadata"]["name"] for node in api.list_everywhere("nodes"))
    return iter(())


def _value(words: Sequence[str], *names: str) -> str:
    """Returns the value of an option among the words, as "--name value" or "--name=value"."""
    for word, following in zip(words, [*words[1:], ""], strict=True):
        if word in names:
            return following
        if word.partition("=")[0] in names:
            return word.partition("=")[2]
    return ""
