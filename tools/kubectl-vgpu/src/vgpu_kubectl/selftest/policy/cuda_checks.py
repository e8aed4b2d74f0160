"""Evaluates the probe's log: does CUDA work, and is the memory limit enforced?"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from vgpu_kubectl.selftest.policy.check import Check, failed, mib, passed
from vgpu_state.files.selftest_log import OUT_OF_MEMORY, PREFIX, ProbeStep, StepResult, decode_results

_LIBRARY_PAGE = "docs/operate/enforcement-library.md"
_NOT_ENFORCED = f"the memory limit is not enforced; install a working enforcement library: {_LIBRARY_PAGE}"
_NOT_COUNTED = (
    "the enforcement library does not count all memory of the container; check the log of the registry container, and the "
    "driver version: docs/reference/compatibility.md"
)
_SIMULATED = "; no real GPU or enforcement library is tested"
_NO_RESULT = "the probe stopped responding"
_DRIVER = "check nvidia-smi and the kernel log on the node, and that /dev/nvidia-uvm exists: docs/operate/driver.md"
_REMEDIES = {
    "cannot load libcuda": "check that dra-plugin's driver root contains the whole driver: docs/operate/driver.md",
    "process exited": f"the enforcement library may have stopped it; check the log of the registry container: {_LIBRARY_PAGE}",
    OUT_OF_MEMORY: "retry with a larger --memory, since CUDA contexts count too; `kubectl vgpu top` shows if the GPU is full",
    "CUDA_ERROR_NO_DEVICE": "the container cannot open its GPU; check the node's /dev/nvidia* files: docs/operate/driver.md",
    "CUDA_ERROR_DEVICE_UNAVAILABLE": "shares need the default compute mode; on the node, run nvidia-smi --compute-mode=DEFAULT",
    "CUDA_ERROR_SYSTEM_NOT_READY": "start the driver's daemons on the node, such as nvidia-fabricmanager on NVSwitch systems",
    "CUDA_ERROR_SYSTEM_DRIVER_MISMATCH": "libcuda and the kernel module differ in version; reload the driver or reboot the node",
    _NO_RESULT: "check the node's kernel log for Xid errors; if the node is only slow, retry with a longer --timeout",
}
_MAX_LOG_CHARACTERS = 400


def judge_log(log: str, limit_bytes: int) -> Iterator[Check]:
    """The checks, up to the first failure that prevents the others."""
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
        yield _error("below-limit", below)
        return
    yield passed("below-limit", f"allocated {mib(below.requested_bytes)}")
    remedy = shown.remedy or _NOT_COUNTED
    yield _rejection("above-limit", results[ProbeStep.ABOVE], f"with {mib(below.requested_bytes)} allocated", remedy)
    yield _second_process(results, remedy)


def with_last_output(message: str, log: str) -> str:
    """The message with the last line that Python, the loader or the enforcement library has logged."""
    lines = [line.strip() for line in log.splitlines() if line.strip() and PREFIX not in line]
    return f"{message}; last output: {lines[-1][:_MAX_LOG_CHARACTERS]}" if lines else message


def _all_results(log: str) -> dict[ProbeStep, StepResult]:
    """A missing result is an error. An error that CUDA has not returned is explained by the log, if at all."""
    results = {step: StepResult(step=step, error=_NO_RESULT) for step in ProbeStep} | decode_results(log)
    return {
        step: replace(one, error=with_last_output(one.error, log)) if one.error and not one.error.startswith("cu") else one
        for step, one in results.items()
    }


def _error(name: str, result: StepResult) -> Check:
    remedy = next((remedy for words, remedy in _REMEDIES.items() if words in result.error), _DRIVER)
    action = f"allocating {mib(result.requested_bytes)}: " if result.requested_bytes else ""
    return failed(name, action + result.error, remedy)


def _memory_shown(start: StepResult, limit_bytes: int) -> Check:
    for function, shown_bytes in (("cuMemGetInfo", start.total_bytes), ("cuDeviceTotalMem", start.device_bytes)):
        if shown_bytes != limit_bytes:
            return failed("memory-shown", f"{function} reports {mib(shown_bytes)}, expected {mib(limit_bytes)}", _NOT_ENFORCED)
    return passed("memory-shown", f"CUDA reports {mib(limit_bytes)} total, {mib(start.free_bytes)} free")


def _rejection(name: str, result: StepResult, situation: str, remedy: str) -> Check:
    attempt = f"{situation}, another {mib(result.requested_bytes)}"
    if not result.error:
        return failed(name, f"{attempt} was allowed, which exceeds the limit", remedy)
    if result.error.startswith(f"cuMemAlloc_v2 returned {OUT_OF_MEMORY}"):
        return passed(name, f"{attempt} was rejected")
    return _error(name, result)


def _second_process(results: Mapping[ProbeStep, StepResult], remedy: str) -> Check:
    for step in (ProbeStep.SECOND_START, ProbeStep.SECOND_BELOW):
        if results[step].error:
            return _error("second-process", results[step])
    held_bytes = results[ProbeStep.BELOW].requested_bytes + results[ProbeStep.SECOND_BELOW].requested_bytes
    return _rejection("second-process", results[ProbeStep.SECOND_ABOVE], f"with {mib(held_bytes)} in two processes", remedy)
