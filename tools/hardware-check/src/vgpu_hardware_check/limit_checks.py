"""The checks of an enforcement library on the GPU: the self-test's trials of a share, a resize and a loan."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from pathlib import Path

from vgpu_dra.library import probe
from vgpu_hardware_check import limited_probe
from vgpu_hardware_check.container_root import LibraryFiles, create_root, plan_environment
from vgpu_hardware_check.loan.checks import LOAN, RETURN, check_loan
from vgpu_hardware_check.machine import Machine
from vgpu_hardware_check.other_jobs import OtherJobs
from vgpu_hardware_check.probe_process import Probe, start_probe
from vgpu_kubectl.commands.selftest.policy import kinds
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed
from vgpu_kubectl.commands.selftest.policy.verdicts import compute, questions, remedies, routes, timing
from vgpu_kubectl.commands.selftest.policy.verdicts.share import validate_share
from vgpu_state import container_abi
from vgpu_state.container_abi import Library
from vgpu_state.files.selftest_log import OUT_OF_MEMORY, ProbeStep, decode_results
from vgpu_state.files.selftest_trials import LaunchResult, Lookup, QuestionResult, RouteResult, TrialPlan, decode_trials
from vgpu_state.files.vgpu_config import Slot, encode_limits

_SCOPE = kinds.Scope(kind=kinds.SHARE, has_compute=True)
_PLAN = kinds.plan_trials(_SCOPE, timeout_s=120)
_FAILED = "retry; if it fails again, do not use this build of the library: docs/operate/enforcement-library.md"
_REDIRECTED = "all but the launch include this check's redirection of the library's files"
_INSTALL_RUNTIME = "to answer `runtime`, install a libcudart that the driver supports: `pip install nvidia-cuda-runtime-cu12`"
_BUSY = "retry when the CPUs and the GPU are idle; `top` and `nvidia-smi` show their usage"
_LEAST_FREE_BYTES = 2560 << 20  # the smaller limit, and room to exceed it


@dataclass(frozen=True, slots=True, kw_only=True)
class _Subject:
    machine: Machine
    library: LibraryFiles
    plan: TrialPlan


def why_no_room(machine: Machine, jobs: OtherJobs) -> str | None:
    """Returns a reason if the GPU would run out of memory before the library denies any."""
    free_bytes = machine.gpu.allocatable_bytes - jobs.desktop_bytes
    if machine.gpu.memory_bytes and free_bytes < _LEAST_FREE_BYTES:
        return f"they need {mib(_LEAST_FREE_BYTES)}, and only {mib(free_bytes)} are free"
    return None


def check_limits(machine: Machine, library: LibraryFiles, jobs: OtherJobs, *, uses_managed_memory: bool) -> Iterator[Check]:
    """Yields each check as soon as its trials have finished. `jobs` watches the GPU meanwhile."""
    # The larger limit has room for two contexts of any size.
    limit_bytes = 2 << 30 if 0 < machine.gpu.memory_bytes - jobs.desktop_bytes < 7 << 30 else 4 << 30
    subject = _Subject(machine=machine, library=library, plan=replace(_PLAN, uses_managed_memory=uses_managed_memory))
    reported = set()
    for check in _check_share(subject, limit_bytes, jobs):
        if check.name not in reported:
            reported.add(check.name)
            yield _outside_cluster(check, library.kind)
    jobs.check_after_load()


def _check_share(subject: _Subject, limit_bytes: int, jobs: OtherJobs) -> Iterator[Check]:
    yield from _validate_trials(_run(subject, "trials", limit_bytes, jobs), limit_bytes, subject.library.kind)
    *_, log = _run(subject, "resize", limit_bytes, jobs)
    yield _validate_resize(log, limit_bytes)
    yield from _check_loan(subject, limit_bytes)


def _validate_trials(logs: Iterable[str], limit_bytes: int, library: Library) -> Iterator[Check]:
    """Yields the verdicts on the finished trials of each log, and then all verdicts on the last one."""
    limit, log = routes.Limit(total_bytes=limit_bytes, resident_bytes=limit_bytes, library=library), ""
    for log in logs:
        yield from timing.discount_timeouts(_validate_finished(log, limit), log)
    yield from validate_share(log, _SCOPE, limit_bytes, None)


def _validate_finished(log: str, limit: routes.Limit) -> Iterator[Check]:
    results = remedies.read_trials(log, RouteResult)
    for route in (result.route for result in results if result.lookup == Lookup.PROC_ADDRESS):  # a route's last trial
        yield routes.validate_route(f"route-{route}", [result for result in results if result.route == route], limit)
    yield from islice(compute.validate_compute(log), len(decode_trials(log, LaunchResult)))
    yield from islice(questions.validate_questions(log, is_timed=True), len(decode_trials(log, QuestionResult)))


def _run(subject: _Subject, mode: str, limit_bytes: int, jobs: OtherJobs) -> Iterator[str]:
    """Yields the log whenever it has grown, and at the end."""
    with _start_limited(subject, mode, limit_bytes) as (running, _):
        for has_output in running.follow():
            jobs.poll(running)
            if has_output:
                yield running.log
    jobs.check_after_load()
    yield running.log


def _check_loan(subject: _Subject, max_bytes: int) -> Iterator[Check]:
    share_bytes = max_bytes // 2
    with _start_limited(subject, "borrower", share_bytes) as (borrower, root):
        yield from check_loan(subject.machine, borrower, partial(limited_probe.set_limit, str(root)), share_bytes=share_bytes)


@contextmanager
def _start_limited(subject: _Subject, mode: str, limit_bytes: int) -> Iterator[tuple[Probe, Path]]:
    """Yields the probe under the library, and the root of its container."""
    machine, library = subject.machine, subject.library
    arguments = (limited_probe.__name__, mode, limit_bytes, *machine.snapshot.users)
    with (
        create_root(library, _limits_file(machine, limit_bytes, library.kind)) as root,
        start_probe(machine, arguments, subject.plan, cwd=root, variables=plan_environment(library.kind)) as running,
    ):
        yield running, root


def _limits_file(machine: Machine, limit_bytes: int, library: Library) -> bytes:
    gpu, inventory, cores = machine.gpu, machine.snapshot.inventory, kinds.COMPUTE_PERCENT
    slot = Slot(
        uuid=gpu.uuid, memory_bytes=limit_bytes, real_memory_bytes=limit_bytes, cores_percent=cores, ceiling_percent=cores
    )
    # Outside a container, an external library's search by PID would also find the machine's other programs.
    sees_own_pids = library is Library.BUILTIN and inventory.has_own_pids
    limits = replace(
        probe.LIMITS,
        driver_version=inventory.driver_version,
        cuda_version=inventory.cuda_version or probe.LIMITS.cuda_version,
        compatibility_mode=container_abi.CompatibilityMode.CGROUP_V2.number(sees_own_pids=sees_own_pids),
        slots={gpu.index % container_abi.MAX_DEVICES: slot},
    )
    return encode_limits(limits)


def _outside_cluster(check: Check, library: Library) -> Check:
    """Adapts a check of the self-test, most of whose remedies name kubectl or a service.

    It renames `cuda`, because a check of that name has already run without the library.
    """
    if (check.name, check.result, library) == ("overhead", "pass", Library.EXTERNAL):
        return replace(check, message=f"{check.message}; {_REDIRECTED}")
    remedy = check.remedy
    if remedy == remedies.IS_CROWDED:
        remedy = _BUSY
    elif check.result == "fail" and check.name not in (LOAN, RETURN) and remedy != remedies.TOO_STRICT:
        remedy = remedies.find_driver_remedy(check.message) or (remedies.WAY_BACK if library is Library.BUILTIN else _FAILED)
    elif check.result == "skip" and remedy not in ("", timing.NEEDS_STATISTICS):
        remedy = _INSTALL_RUNTIME if remedy == questions.NAME_RUNTIME else _BUSY
    return replace(check, name="library" if check.name == "cuda" else check.name, remedy=remedy)


def _validate_resize(log: str, limit_bytes: int) -> Check:
    results = [above for line in log.splitlines() if (above := decode_results(line).get(ProbeStep.ABOVE))]
    sizes = limited_probe.plan_sizes(limit_bytes)
    if len(results) != len(sizes):
        return failed("resize", remedies.with_log_context(remedies.NO_RESULT, log), _FAILED)
    for when, size_bytes, result in zip(("before the resize", "after growing", "after shrinking"), sizes, results, strict=True):
        if result.error and OUT_OF_MEMORY not in result.error:
            return failed("resize", f"{when}: {remedies.with_log_context(result.error, log)}", _FAILED)
        if result.total_bytes != size_bytes:
            return failed("resize", f"{when}, CUDA reports {mib(result.total_bytes)}, expected {mib(size_bytes)}", _FAILED)
        if bool(result.error) != (result.requested_bytes > size_bytes):
            outcome = f"{mib(result.requested_bytes)} was {'rejected' if result.error else 'allowed'}"
            return failed("resize", f"{when}, {outcome} with a limit of {mib(size_bytes)}", _FAILED)
    return passed("resize", f"a running process followed its memory limit from {' to '.join(map(mib, sizes))}")
