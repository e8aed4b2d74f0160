"""Evaluates the launch rates under the compute limit, and reports the enforcement library's overhead."""

from collections.abc import Iterator

from vgpu_kubectl.commands.selftest.policy.check import Check, failed, passed
from vgpu_kubectl.commands.selftest.policy.kinds import COMPUTE_PERCENT
from vgpu_kubectl.commands.selftest.policy.verdicts import remedies, timing
from vgpu_state.container_abi import Library
from vgpu_state.files.selftest_trials import GRAPH_COUNT, LaunchResult, Lookup, OverheadResult

# Percent of the unlimited rate. Upstream's build 3d7f66d has allowed up to 88, and a share without a limit gets about 100.
# An H200 gave 30 with the built-in library. No real GPU has confirmed the range for the external one.
PERCENT_RANGES = {Library.BUILTIN: (24, 36), Library.EXTERNAL: (15, 45)}
_UNLIMITED = 93
_NAMES = {"cuLaunchKernel": "compute", "cuLaunchKernelEx": "compute-ex", "cuGraphLaunch": "compute-graph"}


def validate_compute(log: str) -> Iterator[Check]:
    launches = {trial.function: trial for trial in remedies.read_trials(log, LaunchResult)}
    library = remedies.read_library(log)
    for function, name in _NAMES.items():
        result = launches.get(function, LaunchResult(function=function, error=remedies.NO_RESULT))
        yield remedies.report_error(name, result.error) if result.error else _validate_rate(name, result, library)
    yield _report_overhead(log)


def _validate_rate(name: str, result: LaunchResult, library: Library) -> Check:
    rate = timing.Rate(
        kernel_ns=result.kernel_ns,
        controls_ns=(result.before_ns, result.after_ns),
        limited_ns=result.limited_ns,
        cpu_percent=result.cpu_percent,
    )
    percent = rate.percent if rate.has_idle_controls else rate.used_percent
    subject = f"the last of {GRAPH_COUNT} graphs" if result.function == "cuGraphLaunch" else result.function
    message = f"{subject} ran at {percent} % of the unlimited rate with cores: {COMPUTE_PERCENT}"
    least, most = PERCENT_RANGES[library]
    if doubt := timing.find_doubt(name, message, rate, (least, most)):
        return doubt
    if least <= percent and rate.used_percent <= most:
        return passed(name, message)
    message = f"{message}, expected {least} to {most} %"
    if percent > most and (percent < _UNLIMITED or result.function == "cuGraphLaunch"):
        return remedies.report_gap(name, message, library)
    return failed(name, message, remedies.DEFECTIVE)


def _report_overhead(log: str) -> Check:
    """Reports the library's overhead. No figure fails the check."""
    results = {trial.lookup: trial for trial in remedies.read_trials(log, OverheadResult)}
    missing = OverheadResult(lookup="", error=remedies.NO_RESULT)
    bare, hooked = results.get(Lookup.BYPASS, missing), results.get(Lookup.PROC_ADDRESS, missing)
    if error := bare.error or hooked.error:
        return remedies.report_error("overhead", error)
    times = (
        ("launch", bare.launch_ns, hooked.launch_ns),
        ("allocate and free", bare.plain_ns, hooked.plain_ns),
        ("async", bare.async_ns, hooked.async_ns),
        ("cuMemGetInfo", bare.info_ns, hooked.info_ns),
    )
    figures = ", ".join(f"{call} {before / 1000:.1f} to {after / 1000:.1f} µs" for call, before, after in times if before)
    return passed("overhead", f"the library changes the time per call: {figures}")
