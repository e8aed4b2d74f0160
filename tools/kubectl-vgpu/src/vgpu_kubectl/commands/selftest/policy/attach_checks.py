"""Evaluates the attach probe's log: do CUDA and NVML skip closed device nodes, and is an attached GPU usable and limited?"""

from collections.abc import Iterator

from vgpu_kubectl.commands.selftest.policy import cuda_checks
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed
from vgpu_kubectl.commands.selftest.policy.verdicts.remedies import with_last_output
from vgpu_kubectl.markup import markup
from vgpu_state.files.selftest_log import ProbeStep, StepResult, decode_results

_DISABLE = markup(
    "attach does not work with this driver; remove components/gpu-hotplug (Helm: components.gpu-hotplug=false): "
    "docs/reference/flags.md#feature-gates"
)
_NO_RESULT = "retry with a longer --timeout; if the probe still hangs, the driver may not support attach"


def validate_closed(log: str) -> Check:
    """Checks that no GPU is reachable before the attach. It does not matter which error CUDA returns then."""
    result = decode_results(log).get(ProbeStep.BEFORE_ATTACH)
    if result is None:
        return _no_result("attach-closed", log)
    if result.open_nodes or result.cuda_gpus:
        return failed("attach-closed", f"GPUs are reachable before the attach: {_counts(result)}", _DISABLE)
    return passed("attach-closed", _counts(result))


def validate_attached(log: str, limit_bytes: int) -> Iterator[Check]:
    """Yields the checks after the attach, up to the first failure."""
    visible = _visible(log)
    yield visible
    if visible.result == "fail":
        return
    if failure := next((check for check in cuda_checks.validate_log(log, limit_bytes) if check.result == "fail"), None):
        yield failed("attach-limit", markup(t"{failure.name}: {failure.message}"), failure.remedy)
    else:
        yield passed("attach-limit", f"two processes allocated memory on the attached GPU, limited to {mib(limit_bytes)}")


def _visible(log: str) -> Check:
    result = decode_results(log).get(ProbeStep.AFTER_ATTACH)
    if result is None:
        return _no_result("attach-visible", log)
    if result.error:
        return failed("attach-visible", with_last_output(f"{_nodes(result)}, and {result.error}", log), _DISABLE)
    message = f"{_counts(result)}, NVML lists {result.nvml_gpus}"
    if (result.open_nodes, result.cuda_gpus, result.nvml_gpus) != (1, 1, 1):
        return failed("attach-visible", f"{message}; expected 1 of each", _DISABLE)
    return passed("attach-visible", message)


def _counts(result: StepResult) -> str:
    return f"{_nodes(result)}, CUDA lists {result.cuda_gpus}"


def _nodes(result: StepResult) -> str:
    return f"{result.open_nodes} of {result.open_nodes + result.closed_nodes} GPUs can be opened"


def _no_result(name: str, log: str) -> Check:
    return failed(name, with_last_output("the probe reported no result", log), _NO_RESULT)
