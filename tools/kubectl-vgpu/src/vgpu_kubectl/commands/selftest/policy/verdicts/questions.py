"""Evaluates the built-in library's assumptions that only a GPU can confirm. Only the `compute-` checks depend on time."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed, skipped
from vgpu_kubectl.commands.selftest.policy.kinds import COMPUTE_PERCENT
from vgpu_kubectl.commands.selftest.policy.verdicts import compute, remedies, routes, timing
from vgpu_kubectl.markup import markup
from vgpu_state.container_abi import Library
from vgpu_state.files.selftest_trials import SMALL_ALLOCATIONS, TIMED_QUESTIONS, PidSource, Question, QuestionResult

UNANSWERED = "not answered: "
NAME_RUNTIME = markup(
    "to answer `runtime`, pass --cuda-image with a CUDA version that the driver supports (Helm: selfTest.cudaImage)"
)
_MEASURE = markup("to answer the `compute-` questions, pass --compute while the GPU is idle (Helm: selfTest.compute=true)")
_NEEDS_REGISTRY = "contexts and kernels count only while registry runs; please report this output"
# Without its PID, the library counts its own sum of allocations, which says nothing about NVML.
_ABOUT_NVML = (Question.POOL_GROWTH, Question.DENIED_CONTEXT, Question.GRAPH_REUSE, Question.IMPORTED_MEMORY)
# registry's list also has the busy neighbor, which runs in the same container.
_NEEDS_PID: dict[str, tuple[Question, ...]] = {
    PidSource.NONE: (*_ABOUT_NVML, Question.COMPUTE_SHARED),
    PidSource.REGISTRY: (Question.COMPUTE_SHARED,),
}
_SHORT_IDLE_PERCENT = 50  # Python launches short kernels barely faster than they run
_MAX_SLOWDOWN_PERCENT = 25
_GAPS_CPU_PERCENT = 85  # even on an idle machine, a thread waits for its CPU for some microseconds after each sleep


def validate_questions(log: str, *, is_timed: bool) -> Iterator[Check]:
    """Yields one check for each question, in the order of the trials."""
    results = {result.question: result for result in remedies.read_trials(log, QuestionResult)}
    source = results[Question.OWN_PID].detail if Question.OWN_PID in results else ""
    for question in Question:
        result = results.get(question, QuestionResult(question=question, error=remedies.NO_RESULT))
        if question in TIMED_QUESTIONS and not is_timed:
            yield skipped(question, f"{UNANSWERED}it would load the whole GPU", _MEASURE)
        elif result.error:
            yield remedies.report_error(question, result.error)
        elif result.obstacle:
            yield skipped(question, UNANSWERED + result.obstacle, NAME_RUNTIME if question is Question.RUNTIME else "")
        elif question in _NEEDS_PID.get(source, ()):
            yield skipped(question, f"{UNANSWERED}the library does not find the process in NVML's list")
        else:
            yield _VERDICTS[question](result)


def _verdict(result: QuestionResult, message: str, *, holds: bool) -> Check:
    return passed(result.question, message) if holds else failed(result.question, message, remedies.DEFECTIVE)


def _outcome(result: QuestionResult) -> str:
    return "allowed" if result.is_allowed else "rejected"


def _validate_runtime(result: QuestionResult) -> Check:
    outcome = "the limit did not apply" if result.is_allowed else "more than the share was rejected"
    return _verdict(result, f"cudaMalloc of {result.detail} got {mib(result.size_bytes)}; {outcome}", holds=not result.is_allowed)


def _validate_pid(result: QuestionResult) -> Check:
    counted = f"NVML counts {mib(result.counted_bytes)} for the process"
    if result.detail == PidSource.REGISTRY:
        message = f"{counted}, which only registry's list identifies"
        return Check(name=result.question, result="warn", message=message, remedy=_NEEDS_REGISTRY)
    if result.detail == PidSource.NONE or not result.counted_bytes:
        return _verdict(result, "the process was not found in NVML's list, so its context and kernels do not count", holds=False)
    return passed(
        result.question, f"{counted}, found by {'getpid' if result.detail == PidSource.GETPID else 'a test allocation'}"
    )


def _validate_pool(result: QuestionResult) -> Check:
    shown = f"without synchronizing, NVML showed {mib(result.counted_bytes)} of {mib(result.size_bytes)}"
    holds = routes.reflects_allocation(result.counted_bytes, result.size_bytes) and not result.is_allowed
    return _verdict(result, f"{shown}; more than the share was {_outcome(result)}", holds=holds)


def _validate_capture(result: QuestionResult) -> Check:
    outcome = "survived" if result.is_allowed else "failed only with the library, at"
    return _verdict(result, f"a global capture {outcome} another thread's {result.detail}", holds=result.is_allowed)


def _validate_context(result: QuestionResult) -> Check:
    message = f"a further context in a full share was {_outcome(result)}"
    if result.is_allowed:
        return _verdict(result, message, holds=False)
    return _verdict(result, f"{message}, and left {mib(result.counted_bytes)}", holds=result.counted_bytes < result.size_bytes)


def _validate_graphs(result: QuestionResult) -> Check:
    graphs = f"two graphs of {mib(result.size_bytes)}"
    if not result.is_allowed:
        return failed(result.question, f"{graphs} could not run in turn", remedies.TOO_STRICT)
    holds = result.counted_bytes < result.size_bytes * 3 // 2
    return _verdict(result, f"{graphs} in turn took {'' if holds else 'at least '}{mib(result.counted_bytes)}", holds=holds)


def _validate_import(result: QuestionResult) -> Check:
    added = f"importing {mib(result.size_bytes)} added {mib(result.counted_bytes)}"
    holds = result.is_allowed and result.counted_bytes < result.size_bytes // 4
    return _verdict(result, f"{added}; half of the rest was {_outcome(result)}", holds=holds)


def _report_list(result: QuestionResult) -> Check:
    """Reports the times. No figure fails the check."""
    allocations = f"{SMALL_ALLOCATIONS} small allocations {result.limited_ns / 1e6:.1f} ms"
    bare = f"{result.bare_ns / 1e6:.1f} ms without the library"
    return passed(result.question, f"a list takes {result.unit_ns / 1e6:.2f} ms, and {allocations} ({bare})")


def _read_rate(result: QuestionResult) -> timing.Rate:
    return timing.Rate(
        kernel_ns=result.unit_ns, controls_ns=(result.bare_ns,), limited_ns=result.limited_ns, cpu_percent=result.cpu_percent
    )


def _validate_rate(result: QuestionResult, message: str, rate: timing.Rate) -> Check:
    """Compares both the rate and the GPU's time with the limit, because the GPU idles between short kernels anyway."""
    least, most = compute.PERCENT_RANGES[Library.BUILTIN]
    doubt = timing.find_doubt(result.question, message, rate, (least, most))
    return doubt or _verdict(result, message, holds=rate.percent >= least and rate.used_percent <= most)


def _validate_short(result: QuestionResult) -> Check:
    rate = replace(_read_rate(result), idle_percent=_SHORT_IDLE_PERCENT)
    kernels = f"kernels of {result.unit_ns // 1000} µs"
    return _validate_rate(result, f"{kernels} ran at {rate.percent} % of the unlimited rate with cores: {COMPUTE_PERCENT}", rate)


def _validate_gaps(result: QuestionResult) -> Check:
    times = f"{result.limited_ns / 1000:.0f} µs, and {result.bare_ns / 1000:.0f} µs without the library"
    message = f"a kernel of {result.unit_ns // 1000} µs with an idle gap took {times}"
    percent, most = timing.percent_of(result.limited_ns, result.bare_ns), 100 + _MAX_SLOWDOWN_PERCENT
    if percent > most and (result.cpu_percent < _GAPS_CPU_PERCENT or percent * result.cpu_percent <= most * 100):
        return timing.report_busy_cpu(result.question, message, result.cpu_percent)
    return _verdict(result, message, holds=percent <= most)


def _validate_shared(result: QuestionResult) -> Check:
    rate = _read_rate(result)
    message = f"beside a busy neighbor, cores: {COMPUTE_PERCENT} ran at {rate.percent} % of the rate on an idle GPU"
    return _validate_rate(result, message, rate)


_VERDICTS: dict[Question, Callable[[QuestionResult], Check]] = {
    Question.RUNTIME: _validate_runtime,
    Question.OWN_PID: _validate_pid,
    Question.POOL_GROWTH: _validate_pool,
    Question.CAPTURE: _validate_capture,
    Question.DENIED_CONTEXT: _validate_context,
    Question.GRAPH_REUSE: _validate_graphs,
    Question.IMPORTED_MEMORY: _validate_import,
    Question.PROCESS_LIST: _report_list,
    Question.COMPUTE_SHORT: _validate_short,
    Question.COMPUTE_GAPS: _validate_gaps,
    Question.COMPUTE_SHARED: _validate_shared,
}
