"""`kubectl vgpu selftest`: runs a pod with a GPU, and checks that CUDA works and the pod's limits are enforced."""

import argparse
import shutil
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, replace

from vgpu_kubectl.commands.selftest.attach import AttachRun
from vgpu_kubectl.commands.selftest.policy import kinds, pod_check
from vgpu_kubectl.commands.selftest.policy.check import Check, format_checks, skipped, with_skipped
from vgpu_kubectl.commands.selftest.run import Run
from vgpu_kubectl.commands.selftest.sharing import COMPONENTS, SharingRun
from vgpu_kubectl.commands.selftest.short_form import validate_short_form
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.output.commands import add_flags
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.output.terminal.printing import print_stderr
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed


def selftest(options: argparse.Namespace, api: Api) -> CommandResult:
    """Runs the test, and returns a line for each check.

    `is_good` is False if a check has failed, or if CUDA was not tested for another reason than `--skip-if-full`.
    """
    _interrupt_on_termination()
    if not options.is_namespace_explicit:
        with suppress(ApiFailed):  # the run repeats the search, and reports its failure as a check
            api.namespace = find_installation(api)
    scope = kinds.Scope(kind=options.kind or "", has_compute=options.compute, cuda_image=options.cuda_image)
    if sys.stderr.isatty():
        print_stderr(f"Testing in namespace {api.namespace}{', which takes about three minutes' if scope.has_compute else ''}...")
    run = Run(api, node=options.node, limit_bytes=options.memory, timeout_s=options.timeout, scope=scope)
    checks = _run_and_delete(run)
    if is_skipped := (run.is_full or run.are_nodes_full) and options.skip_if_full:
        checks[0] = _skipped_for_room(run)
    if checks[-1].result == "pass":
        checks += run.checks_after_cleanup()
    if _has_passed([check for check in checks if check.name not in ("monitor", "utilization")]):
        for further in _further_runs(run):
            checks += [check for check in _run_and_delete(further) if (check.name, check.result) != ("cleanup", "pass")]
    checks = _in_order([*checks, *_further_checks(run, checks[0])], run.scope)
    checks = [replace(check, remedy=add_flags(check.remedy, api.kubectl_flags)) for check in checks]
    has_passed = _has_passed(checks)
    document = {
        "node": run.node,
        "kind": run.scope.kind or None,
        "passed": has_passed,
        "checks": [asdict(check) for check in checks],
    }
    is_good = _has_no_failure(checks) if is_skipped else has_passed
    columns = shutil.get_terminal_size().columns if sys.stdout.isatty() else None
    return CommandResult(document=document, shown=list(format_checks(checks, columns)), is_good=is_good)


def _interrupt_on_termination() -> None:
    """Makes SIGTERM and SIGHUP raise KeyboardInterrupt, so that the Job is deleted."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
            signal.signal(number, signal.default_int_handler)


def _skipped_for_room(run: Run) -> Check:
    if run.are_nodes_full:
        return skipped("pod", "other pods fill the GPU nodes, so enforcement was not tested", pod_check.FULL_NODES)
    if obstacle := run.loan_obstacle:
        return skipped("pod", markup(t"{obstacle.message}, so enforcement was not tested"), obstacle.remedy)
    device = kinds.describe(run.scope.kind, run.limit_bytes)
    return skipped("pod", f"the GPUs are in use and have no room for {device}, so enforcement was not tested", pod_check.FULL)


def _further_runs(run: Run) -> Iterator[Run]:
    """Yields the tests of the features that build on this kind, on the same node."""
    api, node, limit_bytes, timeout_s = run.api, run.node, run.limit_bytes, run.timeout_s
    if run.scope.kind == kinds.SHARE:
        yield AttachRun(api, node=node, limit_bytes=limit_bytes, timeout_s=timeout_s, scope=kinds.Scope(kind=kinds.SHARE))
    elif run.scope.kind == kinds.GPU:
        for strategy in COMPONENTS:
            scope = kinds.Scope(kind=kinds.GPU, strategy=strategy)
            yield SharingRun(api, node=node, limit_bytes=limit_bytes, timeout_s=timeout_s, scope=scope)


def _further_checks(run: Run, first: Check) -> Iterator[Check]:
    if run.scope.kind == kinds.SHARE and (first.name, first.result) in (("pod", "pass"), ("pod", "skip")):
        yield from validate_short_form(run)


def _run_and_delete(run: Run) -> list[Check]:
    try:
        checks = list(run.checks())
    except BaseException:
        if (cleanup := run.job.delete()).remedy:
            print_stderr(add_flags(markup(t"cleanup failed: {cleanup.message}; {cleanup.remedy}"), run.api.kubectl_flags))
        raise
    return [*checks, run.job.delete()]


def _has_passed(checks: Sequence[Check]) -> bool:
    has_tested = any((check.name, check.result) == ("cuda", "pass") for check in checks)
    return has_tested and _has_no_failure(checks)


def _has_no_failure(checks: Sequence[Check]) -> bool:
    return all(check.result != "fail" for check in checks)


def _in_order(checks: Sequence[Check], scope: kinds.Scope) -> list[Check]:
    if scope.kind in ("", kinds.SHARE):
        return with_skipped(checks)
    of_kind = ("below-limit", "above-limit", "second-process", "monitor") if scope.is_share else ("device", "kernel")
    return with_skipped(checks, ("pod", "cuda", *of_kind, *(("above-limit", "monitor", "destroyed") if scope.is_dynamic else ())))
