"""Evaluates the probe's log: does CUDA work, and is the memory limit enforced?"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed
from vgpu_kubectl.commands.selftest.policy.verdicts import remedies
from vgpu_state.files.selftest_log import OUT_OF_MEMORY, ProbeStep, StepResult, decode_results

_SIMULATED = "; no real GPU is tested"
_HELD_BYTES = 320 << 20  # what the probe's two processes allocate


def validate_log(log: str, limit_bytes: int) -> Iterator[Check]:
    """Yields the checks of the basic steps, up to the first failure that prevents the others."""
    results = _all_results(log)
    start, below = results[ProbeStep.START], results[ProbeStep.BELOW]
    if start.error:
        yield _error("cuda", start)
        return
    note = _SIMULATED if start.gpu.startswith("Simulated ") else ""  # as components/simulated-gpus names its models
    yield passed("cuda", f"created a context on {start.gpu}{note}")
    shown = _memory_shown(start, limit_bytes)
    yield shown
    if below.error:
        yield _error_within_limit("below-limit", below, start, limit_bytes)
        return
    yield passed("below-limit", f"allocated {mib(below.requested_bytes)}")
    remedy = shown.remedy or remedies.NOT_COUNTED
    yield _rejection("above-limit", results[ProbeStep.ABOVE], f"with {mib(below.requested_bytes)} allocated", remedy)
    yield _second_process(results, limit_bytes, remedy)


def _all_results(log: str) -> dict[ProbeStep, StepResult]:
    """Returns a result for every step. A step that is missing in the log gets an error."""
    results = {step: StepResult(step=step, error=remedies.NO_RESULT) for step in ProbeStep} | decode_results(log)
    return {step: replace(result, error=remedies.with_log_context(result.error, log)) for step, result in results.items()}


def _error(name: str, result: StepResult) -> Check:
    action = f"allocating {mib(result.requested_bytes)}: " if result.requested_bytes else ""
    return remedies.report_error(name, action + result.error)


def _error_within_limit(name: str, result: StepResult, start: StepResult, limit_bytes: int) -> Check:
    context_bytes = limit_bytes - start.free_bytes if start.total_bytes == limit_bytes else 0
    needed_bytes = 2 * context_bytes + _HELD_BYTES
    if OUT_OF_MEMORY not in result.error or needed_bytes <= limit_bytes:
        return _error(name, result)
    message = f"share too small: the test needs {mib(needed_bytes)}, because each of its two contexts takes {mib(context_bytes)}"
    return failed(name, message, f"retry with a larger --memory, such as {(needed_bytes >> 30) + 1}Gi")


def _memory_shown(start: StepResult, limit_bytes: int) -> Check:
    for function, shown_bytes in (("cuMemGetInfo", start.total_bytes), ("cuDeviceTotalMem", start.device_bytes)):
        if shown_bytes != limit_bytes:
            return failed(
                "memory-shown", f"{function} reports {mib(shown_bytes)}, expected {mib(limit_bytes)}", remedies.NOT_ENFORCED
            )
    return passed("memory-shown", f"CUDA reports {mib(limit_bytes)} total, {mib(start.free_bytes)} free")


def _rejection(name: str, result: StepResult, situation: str, remedy: str) -> Check:
    attempt = f"{situation}, another {mib(result.requested_bytes)}"
    if not result.error:
        return failed(name, f"{attempt} was allowed, which exceeds the limit", remedy)
    if result.error.startswith(f"cuMemAlloc_v2 returned {OUT_OF_MEMORY}"):
        return passed(name, f"{attempt} was rejected")
    return _error(name, result)


def _second_process(results: Mapping[ProbeStep, StepResult], limit_bytes: int, remedy: str) -> Check:
    for step in (ProbeStep.SECOND_START, ProbeStep.SECOND_BELOW):
        if results[step].error:
            return _error_within_limit("second-process", results[step], results[ProbeStep.START], limit_bytes)
    held_bytes = results[ProbeStep.BELOW].requested_bytes + results[ProbeStep.SECOND_BELOW].requested_bytes
    return _rejection("second-process", results[ProbeStep.SECOND_ABOVE], f"with {mib(held_bytes)} in two processes", remedy)
