"""Runs a parsed command on the cluster or on this node, and prints its answer. Each function returns the exit code."""

import argparse
import sys
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from importlib import import_module

from vgpu_kubectl.model.source import GpuSource
from vgpu_kubectl.output.arguments.flags import kubectl_flags
from vgpu_kubectl.output.arguments.pod_lookup import find_pod_or_workload
from vgpu_kubectl.output.arguments.selection import namespace_filter
from vgpu_kubectl.output.commands import add_flags, add_namespace
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.output.terminal.printing import Printer, print_all, show_progress
from vgpu_kubectl.output.terminal.watch import watch
from vgpu_kubectl.parser import NODE_COMMANDS
from vgpu_kubectl.sources.cluster import ApiSource
from vgpu_kubectl.transport.api import Api, open_api, without_secrets
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.pages import paused_gc, reduce_gc_frequency

_READ_ONCE = ("recommend", "top", "who")


def run_plugin(options: argparse.Namespace) -> int:
    """Runs a command of `kubectl vgpu`."""
    reduce_gc_frequency()
    try:
        if options.command == "report":  # it needs no cluster if Prometheus has a URL
            return _print(_with_commands_completed(import_module(options.module).report(options), options), options)
        return _run_version(options) if options.command == "version" else _run_on_cluster(options)
    except ApiFailed as failure:
        raise ApiFailed(_complete_commands(str(failure), options)) from failure


def run_on_node(options: argparse.Namespace) -> int:
    """Runs a command of `vgpuctl`."""
    from vgpu_kubectl.sources.node.source import NodeSource

    namespace = namespace_filter(options)
    source = NodeSource(manager_dir=options.manager_dir, run_dir=options.run_dir, namespace=namespace)
    if options.watch:
        watch(partial(_run, options, source), Printer())
    return _print(_run(options, source), options)


def _run_version(options: argparse.Namespace) -> int:
    """Prints the versions. Like kubectl, it prints the client's version even if the cluster is unreachable."""
    from vgpu_kubectl.commands.version import client_version

    if options.client:
        return _print(client_version(), options)
    try:
        return _run_on_cluster(options)
    except ApiFailed:
        _print(client_version(), options)
        raise


def _run_on_cluster(options: argparse.Namespace) -> int:
    with open_api(kubectl_flags(options), namespace=_typed_namespace(options)) as api:
        if not options.watch and options.command != "ui":  # these refresh until Ctrl-C
            api.show_progress = show_progress
        if options.command in ("why", "describe"):
            selected = api.namespace
            api.namespace, options.pod = find_pod_or_workload(options, api)
            if api.namespace != selected:  # The user has chosen it with NAMESPACE/NAME or -A.
                options.namespace = api.namespace
        if options.watch:
            api.follow_logins()
            watch(partial(_refresh, options, api), Printer())
        with paused_gc() if options.command in _READ_ONCE else nullcontext():
            answer = _run(options, ApiSource(api) if options.command in NODE_COMMANDS else api)
        return _print(_with_commands_completed(answer, options), options)


def _refresh(options: argparse.Namespace, api: Api) -> CommandResult:
    api.start_refresh()
    return _with_commands_completed(_run(options, ApiSource(api)), options)


def _run(options: argparse.Namespace, source: Api | GpuSource) -> CommandResult:
    """Runs the command, which is the function of that name in `options.module`. To start fast, it imports no other command."""
    answer: CommandResult = getattr(import_module(options.module), options.command)(options, source)
    return answer


def _with_commands_completed(answer: CommandResult, options: argparse.Namespace) -> CommandResult:
    return replace(answer, shown=[_complete_commands(item, options) if isinstance(item, str) else item for item in answer.shown])


def _complete_commands(text: str, options: argparse.Namespace) -> str:
    """Adds the flags that the user has typed to the commands in the text."""
    return add_flags(add_namespace(text, _typed_namespace(options)), without_secrets(kubectl_flags(options)))


def _typed_namespace(options: argparse.Namespace) -> str:
    return (options.namespace or "") if options.is_namespace_explicit else ""


def _print(answer: CommandResult, options: argparse.Namespace) -> int:
    if options.output:
        sys.stdout.write(answer.encode(options.output))
    else:
        print_all(Printer(), answer.shown)
    return 0 if answer.is_good else 1
