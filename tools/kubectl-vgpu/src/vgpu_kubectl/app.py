"""The console script: `kubectl vgpu`, and `vgpuctl` on a node."""

from __future__ import annotations

import argparse
import os
import sys
import traceback
from importlib import import_module
from pathlib import Path
from typing import NoReturn

from vgpu_kubectl.commands.parser import OF_A_NODE_TOO, cluster_parser, node_parser
from vgpu_kubectl.commands.source import ApiSource
from vgpu_kubectl.model.source import Source
from vgpu_kubectl.output.arguments.flags import kubectl_flags
from vgpu_kubectl.output.arguments.order import normalize
from vgpu_kubectl.output.arguments.pod_lookup import find_pod
from vgpu_kubectl.output.arguments.selection import namespace_filter
from vgpu_kubectl.output.terminal.answer import Answer
from vgpu_kubectl.output.terminal.printing import Printer, printable, tell
from vgpu_kubectl.output.terminal.watch import watch
from vgpu_kubectl.transport.api import Api, open_api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.pages import collect_less_garbage

_GOOD, _BAD, _INTERRUPTED = 0, 1, 130
_NODE_PROGRAM, _NODE_OPTION = "vgpuctl", "--node"
_COMPLETION_PROGRAM = "kubectl_complete-vgpu"


def main() -> NoReturn:
    """Runs the command that the user typed. No fault ends in a stack trace."""
    collect_less_garbage()
    sys.stdout.reconfigure(errors="replace")  # type: ignore[union-attr]  # a terminal may lack the letters of the bars
    try:
        code = _run(sys.argv[1:])
        sys.stdout.flush()
    except ApiFailed as failure:
        code = _complain(str(failure))
    except KeyboardInterrupt:
        code = _INTERRUPTED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes it once more at its end
        code = _BAD
    except Exception as error:  # noqa: BLE001 - a document of another version may have any form
        where = traceback.extract_tb(error.__traceback__)[-1]
        place = f"{Path(where.filename).name}, line {where.lineno}"
        code = _complain(f"unexpected error ({type(error).__name__}: {error}; {place})")
    sys.exit(code)


def _run(arguments: list[str]) -> int:
    if _is_on_node(sys.argv):
        options = _parse(node_parser(), [one for one in arguments if one != _NODE_OPTION])
        from vgpu_kubectl.features.node.source import NodeSource

        namespace = namespace_filter(options)
        return _answer(options, NodeSource(manager_dir=options.manager_dir, run_dir=options.run_dir, namespace=namespace))
    if Path(sys.argv[0]).name == _COMPLETION_PROGRAM:
        from vgpu_kubectl.commands import completion

        sys.stdout.write(printable("\n".join([*completion.complete(arguments), ""])))
        return _GOOD
    options = _parse(cluster_parser(), arguments)
    if options.command == "report":  # it needs no cluster if Prometheus has a URL
        return _print(import_module(options.module).report(options), options)
    return _run_version(options) if options.command == "version" else _run_on_cluster(options)


def _parse(parser: argparse.ArgumentParser, arguments: list[str]) -> argparse.Namespace:
    return parser.parse_args(normalize(arguments, parser))


def _run_version(options: argparse.Namespace) -> int:
    """Like kubectl, prints the client's version even if the cluster is unreachable."""
    from vgpu_kubectl.features.installation.version import client_version

    if options.client:
        return _print(client_version(), options)
    try:
        return _run_on_cluster(options)
    except ApiFailed:
        _print(client_version(), options)
        raise


def _run_on_cluster(options: argparse.Namespace) -> int:
    namespace = options.namespace if getattr(options, "is_namespace_explicit", True) else ""
    with open_api(kubectl_flags(options), namespace=namespace or "") as api:
        if options.command in ("why", "describe"):
            api.namespace, options.pod = find_pod(options, api)
        return _answer(options, ApiSource(api) if options.command in OF_A_NODE_TOO else api)


def _is_on_node(argv: list[str]) -> bool:
    return Path(argv[0]).name == _NODE_PROGRAM or argv[1:2] == [_NODE_OPTION]


def _answer(options: argparse.Namespace, asked: Api | Source) -> int:
    """Runs the command, which is the function of its name in `options.module`. Its users wait, so no other is imported."""
    run = getattr(import_module(options.module), options.command)
    if options.watch:
        watch(lambda: run(options, asked), Printer())
    return _print(run(options, asked), options)


def _print(answer: Answer, options: argparse.Namespace) -> int:
    console = Printer()
    if options.output:
        sys.stdout.write(answer.encode(options.output))
    else:
        console.print(*answer.shown, sep="\n", soft_wrap=not console.is_terminal)
    return _GOOD if answer.is_good else _BAD


def _complain(sentence: str) -> int:
    program = _NODE_PROGRAM if _is_on_node(sys.argv) else "kubectl vgpu"
    tell(f"{program}: {sentence}")
    return _BAD
