"""`kubectl vgpu resize`, `attach` and `detach`. Progress goes to stderr, and the result to stdout."""

import argparse
import secrets
import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, replace
from functools import partial
from typing import NamedTuple

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.resize import messages, workload
from vgpu_kubectl.commands.resize.borrowers import Borrowers
from vgpu_kubectl.commands.resize.execution import Execution, check_admitted, delete_command
from vgpu_kubectl.commands.resize.interrupts import Interrupts
from vgpu_kubectl.commands.resize.workload import AppliedChange
from vgpu_kubectl.extensions import lookup, manifests
from vgpu_kubectl.extensions.choice import StepChooser, format_with_details
from vgpu_kubectl.extensions.obstacles import ExtensionRejected, Obstacle, read_obstacle
from vgpu_kubectl.extensions.plan import (
    Addition,
    Change,
    NeedsNewPod,
    NoRoom,
    Plan,
    choose_share,
    plan_attach,
    plan_choice,
    plan_detach,
    plan_reset,
)
from vgpu_kubectl.extensions.target import Share, Target, read_extension
from vgpu_kubectl.extensions.usage import UNKNOWN, Uses, explain_excess, shrink_warnings
from vgpu_kubectl.markup import Command, markup
from vgpu_kubectl.model.sizes import ZERO, RequestedTotals, Size
from vgpu_kubectl.output.arguments.flags import kubectl_flags
from vgpu_kubectl.output.arguments.references import workload_kind
from vgpu_kubectl.output.commands import with_flags
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.output.terminal.printing import print_stderr
from vgpu_kubectl.transport.api import Api, open_api
from vgpu_kubectl.transport.errors import Rejected

_Planner = Callable[[tuple[Obstacle, ...]], Plan]


class _Request(NamedTuple):
    """A container, its memory usage, and the function that plans the next attempt at its change."""

    target: Target
    uses: Uses
    planner: _Planner


def resize(options: argparse.Namespace, api: Api) -> CommandResult:
    if options.reset == bool(options.memory or options.cores):
        options.commands["resize"].error("specify either a size with --memory, --cores or both, or --reset")
    prefix, _, name = options.pod.rpartition("/")
    if prefix:
        return _resize_workload(options, api, workload_kind(prefix), name)
    return _conclude(options, api, _resize_pod(options, api, name, Borrowers(api)))


def attach(options: argparse.Namespace, api: Api) -> CommandResult:
    target, size = _find_target(options, api, options.pod), Size(options.memory, options.cores)
    planner = partial(plan_attach, target, lookup.find_free(api, target), gpu=options.gpu, size=size)
    return _conclude(options, api, _apply(options, api, _Request(target, {}, planner)))


def detach(options: argparse.Namespace, api: Api) -> CommandResult:
    target = _find_target(options, api, options.pod)
    return _apply(options, api, _request_deletion(options, api, target, plan_detach(target, gpu=options.gpu))).result


def _resize_workload(options: argparse.Namespace, api: Api, kind: str, name: str) -> CommandResult:
    pods = workload.find_pod_names(api, kind, name)
    interrupts = None if options.dry_run else Interrupts()
    changes, failures = workload.resize_each(pods, partial(_resize_replica, options, api, Borrowers(api), interrupts))
    result = workload.summarize(api, f"{kind.lower()}/{name}", changes, failures)
    if not failures:
        _conclude(options, api, changes[-1])
    if not options.dry_run:
        return result
    if failures and options.output:  # A list of manifests has no place for them.
        _warn(markup(t"pod/{pod} not resized: {reason}") for pod, reason in failures.items())
    items = [item for change in changes for item in change.result.document["items"]]
    return replace(result, document={"apiVersion": "v1", "kind": "List", "items": items})


def _resize_replica(
    options: argparse.Namespace, api: Api, borrowers: Borrowers, interrupts: Interrupts | None, name: str
) -> AppliedChange:
    """Resizes one pod of a workload."""
    change = _resize_pod(options, api, name, borrowers, interrupts)
    borrowers.count(change.target, change.plan)
    return change


def _resize_pod(
    options: argparse.Namespace, api: Api, name: str, borrowers: Borrowers, interrupts: Interrupts | None = None
) -> AppliedChange:
    target = _find_target(options, api, name)
    if options.reset:
        return _apply(options, api, _request_deletion(options, api, target, plan_reset(target, gpu=options.gpu)), interrupts)
    try:
        return _apply(options, api, _request_size(options, api, target, borrowers), interrupts)
    except NeedsNewPod as error:
        raise Rejected(format_with_details(str(error), [messages.explain_change(api, target, error.wanted)])) from error


def _conclude(options: argparse.Namespace, api: Api, change: AppliedChange) -> CommandResult:
    """Tells how to keep the new size. After a dry run no pod holds it, so an edit of the manifest would be unchecked."""
    if not options.dry_run:
        _warn(messages.warnings(api, change.target, change.plan))
    return change.result


def _find_target(options: argparse.Namespace, api: Api, pod: str) -> Target:
    target = lookup.find_target(api, pod, options.container)
    if options.dry_run != "client":
        lookup.check_permitted(api, target)
    return target


def _request_size(options: argparse.Namespace, api: Api, target: Target, borrowers: Borrowers) -> _Request:
    share, wanted = choose_share(target, options.gpu), RequestedTotals(options.memory, options.cores)
    free = lookup.find_free(api, target)
    # Applying manifests cannot delete the extensions that a merge replaces.
    choice = StepChooser(share=share, wanted=wanted, is_forced=options.force, merges=not (options.dry_run and options.output))
    uses = {} if choice.is_growth and not share.extensions else lookup.find_uses(api, target)
    use = uses.get(share.gpu, UNKNOWN)
    # A merge releases an extension, which waits for as long as a borrower uses more than its share.
    is_above_share = (use.used_bytes or 0) > wanted.applied_to(share.limit).memory_bytes
    choice = replace(choice, use=use, merges=choice.merges and not is_above_share, command=_replica_command(options, api, target))
    loans = () if choice.is_forced else borrowers.obstacles(target, share.gpu)
    return _Request(target, uses, lambda met: plan_choice(target, free, replace(choice, obstacles=(*loans, *met))))


def _replica_command(options: argparse.Namespace, api: Api, target: Target) -> str:
    """Returns the command for this pod alone if the user has named its workload. Another size could shrink the other replicas."""
    if not options.pod.rpartition("/")[0]:
        return ""
    selectors = {"-n": api.namespace, "-c": options.container, "--gpu": options.gpu}
    words = (word for flag, value in selectors.items() if value is not None for word in (flag, str(value)))
    return shlex.join(("kubectl", "vgpu", "resize", target.name, *words))


def _request_deletion(options: argparse.Namespace, api: Api, target: Target, plan: Plan) -> _Request:
    uses = lookup.find_uses(api, target) if plan.remove else {}
    for share, after in _changed_shares(target, plan):
        if not options.force and (use := uses.get(share.gpu, UNKNOWN)).forbids(share, after):
            raise Rejected(explain_excess(target, share, use, after))
    return _Request(target, uses, lambda _: plan)


def _apply(options: argparse.Namespace, api: Api, request: _Request, interrupts: Interrupts | None = None) -> AppliedChange:
    """Attempts plans until one is admitted and scheduled, or the planner has none left."""
    target, uses, planner = request
    reconnect = partial(open_api, kubectl_flags(options), namespace=api.namespace)
    execution = None
    if not options.dry_run:
        execution = Execution(api, target, timeout_s=options.timeout, reconnect=reconnect, interrupts=interrupts or Interrupts())
    obstacles: tuple[Obstacle, ...] = ()
    plan = _plan(options, api, target, planner, obstacles)
    for share, after in _changed_shares(target, plan):
        _warn(shrink_warnings(target, share, uses.get(share.gpu, UNKNOWN), after))
    while True:
        try:
            result = _execute(options, api, target, plan, execution) if execution else _dry_run(options, api, target, plan)
        except ExtensionRejected as error:
            if plan.add is None:
                raise
            obstacles += (read_obstacle(error, plan.add.size, no_room=plan.add.no_room),)
            plan = _plan(options, api, target, planner, obstacles)
            if error.is_gpu_full:  # the user has seen this attempt, unlike one that admission rejects
                print_stderr("the GPU has no room for that extension; retrying with another size")
        else:
            return AppliedChange(target=target, plan=plan, result=result)


def _plan(options: argparse.Namespace, api: Api, target: Target, planner: _Planner, obstacles: tuple[Obstacle, ...]) -> Plan:
    """Returns the planner's next plan. If it has none, it first checks that admission accepts the size that its error advises."""
    try:
        return planner(obstacles)
    except NoRoom as error:
        if (advised := error.advised) is None or options.dry_run == "client":
            raise
        try:
            check_admitted(api, list(_manifests(options, api, target, advised)))
        except ExtensionRejected as rejection:
            obstacle = read_obstacle(rejection, advised.size, no_room=advised.no_room)
            if obstacle not in obstacles:
                return _plan(options, api, target, planner, (*obstacles, obstacle))
        raise


def _changed_shares(target: Target, plan: Plan) -> list[tuple[Share, Size]]:
    return [(share, change.after) for change in plan.changes for share in target.shares if share.gpu == change.gpu]


def _warn(warnings: Iterator[str]) -> None:
    for warning in warnings:
        print_stderr(markup(t"warning: {warning}"))


def _execute(options: argparse.Namespace, api: Api, target: Target, plan: Plan, execution: Execution) -> CommandResult:
    documents = list(_manifests(options, api, target, plan.add))
    execution.run(plan, documents)
    changes = plan.changes
    if plan.add and plan.add.gpu is None:
        chosen = read_extension(api.get_mine("resourceclaims", documents[0]["metadata"]["name"]), ()).gpu
        changes = tuple(replace(change, gpu=chosen) for change in changes)
    names = {"namespace": api.namespace, "pod": target.name, "container": target.container, "node": target.node}
    return CommandResult(
        document={**names, "changes": [asdict(change) for change in changes]}, shown=_lines(target, changes, plan)
    )


def _manifests(options: argparse.Namespace, api: Api, target: Target, addition: Addition | None) -> Iterator[Document]:
    if addition:
        name = manifests.plan_name(target, secrets.token_hex(4))
        yield manifests.plan_claim(name, target, addition)
        yield manifests.plan_companion(name, target, image=options.image, limit_ranges=list(api.list_mine("limitranges")))


def _dry_run(options: argparse.Namespace, api: Api, target: Target, plan: Plan) -> CommandResult:
    documents = list(_manifests(options, api, target, plan.add))
    if options.dry_run == "server":
        check_admitted(api, documents)
    if plan.remove:
        when = "once the new companion pod is running" if documents else "there is nothing to apply"
        command = with_flags(delete_command(api.namespace, plan.remove), api.kubectl_flags)
        print_stderr(markup(t"this change deletes extensions; {when}: run {Command(command)}"))
    shown = [f"{line} (dry run)" for line in _lines(target, plan.changes, plan)]
    return CommandResult(document={"apiVersion": "v1", "kind": "List", "items": documents}, shown=shown)


def _lines(target: Target, changes: Sequence[Change], plan: Plan) -> list[str]:
    lines = [f"pod/{target.name} {_outcome(target.container, change)}" for change in changes] or [f"pod/{target.name} unchanged"]
    stale = (extension.claim for extension in plan.remove if extension in target.stale)
    return lines + [f"resourceclaim/{name} deleted: it extended an earlier pod named {target.name}" for name in stale]


def _outcome(container: str, change: Change) -> str:
    gpu = "one more GPU" if change.gpu is None else f"GPU {change.gpu}"
    has = f"container {container} has {change.after} of {gpu}"
    if change.after == ZERO:
        return f"detached: container {container} no longer has {gpu}"
    if change.before == ZERO:
        return f"attached: {has}"
    return f"unchanged: {has}" if change.before == change.after else f"resized: {has} (was {change.before})"
