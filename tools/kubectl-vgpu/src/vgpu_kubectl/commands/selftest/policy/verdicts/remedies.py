"""Remedies for the probe's errors and the enforcement library's faults."""

from dataclasses import replace

from vgpu_kubectl.commands.selftest.policy.check import Check, failed
from vgpu_kubectl.markup import markup
from vgpu_state.container_abi import Library
from vgpu_state.files.selftest_log import OUT_OF_MEMORY, PREFIX
from vgpu_state.files.selftest_trials import (
    LaunchResult,
    LibraryResult,
    OverheadResult,
    QuestionResult,
    RouteResult,
    decode_trials,
    encode_trial,
)

_LIBRARY_PAGE = markup("docs/operate/enforcement-library.md")
NOT_ENFORCED = markup(t"the memory limit is not enforced; install a working enforcement library: {_LIBRARY_PAGE}")
NOT_COUNTED = markup(
    "the enforcement library does not count all memory of the container; check the log of the registry container, and the "
    "driver version: docs/reference/compatibility.md"
)
NOT_IN_DRIVER = markup(
    "the GPU driver does not enforce the share's memory limit; run `kubectl vgpu doctor`, and check dra-plugin's log"
)
GPU_IS_BUSY = markup("retry on a GPU with less usage; `kubectl vgpu top` shows it")
IS_CROWDED = markup("other processes use the share's memory; `kubectl vgpu top` shows them")
MPS = markup(
    "check the log of the node's vgpu-mps pod, and that the GPU's other pods run as the same user: docs/use/device-plugin.md"
)
NO_RESULT = "the probe stopped responding"

DEFECTIVE = markup(t"the enforcement library is defective; install another build: {_LIBRARY_PAGE}")
WAY_BACK = markup(
    t"the built-in enforcement library, or this test, may not work with this GPU or driver; please report this output. If your "
    t"programs are affected, set the Helm value librarySet.image to use the external library, which has gaps of its own "
    t"(kustomize: components/library-set): {_LIBRARY_PAGE}#use-upstreams-library"
)
TOO_STRICT = (
    "no limit was exceeded, but memory that seemed to fit was rejected. The driver may need more for it than this test expects; "
    "please report this output. If one of your programs runs out of memory, give it a larger share"
)
_KNOWN_GAP = markup(
    t"known gaps of the external library do not fail the test; check if your programs are affected: {_LIBRARY_PAGE}"
)
_DRIVER = markup("check nvidia-smi and the kernel log on the node, and that /dev/nvidia-uvm exists: docs/operate/driver.md")
_EXITED = markup(t"the enforcement library may have stopped it; check the log of the registry container: {_LIBRARY_PAGE}")
_HANGS = "check the node's kernel log for Xid errors; if the node is only slow, retry with a longer --timeout"
# These also hold without a cluster, so the hardware check uses them too.
_BY_DRIVER_ERROR = {
    "CUDA_ERROR_NO_DEVICE": markup(
        "the process cannot open its GPU; check the node's /dev/nvidia* files: docs/operate/driver.md"
    ),
    "CUDA_ERROR_DEVICE_UNAVAILABLE": "shares need the default compute mode; on the node, run nvidia-smi --compute-mode=DEFAULT",
    "CUDA_ERROR_SYSTEM_NOT_READY": "start the driver's daemons on the node, such as nvidia-fabricmanager on NVSwitch systems",
    "CUDA_ERROR_SYSTEM_DRIVER_MISMATCH": "libcuda and the kernel module differ in version; reload the driver or reboot the node",
}
_BY_ERROR = {
    "cannot load libcuda": markup("check that dra-plugin's driver root contains the whole driver: docs/operate/driver.md"),
    "process exited": _EXITED,
    OUT_OF_MEMORY: markup(
        "retry with a larger --memory, since CUDA contexts count too; `kubectl vgpu top` shows if the GPU is full"
    ),
    **_BY_DRIVER_ERROR,
    "CUDA_ERROR_MPS_": MPS,
    "CUDA_ERROR_NOT_PERMITTED": _EXITED,
    "stopped responding": _HANGS,
}
_MAX_LOG_CHARACTERS = 400


def read_library(log: str) -> Library:
    """Returns the library of a share's probe."""
    return Library.BUILTIN if LibraryResult(library=Library.BUILTIN) in decode_trials(log, LibraryResult) else Library.EXTERNAL


def report_gap(name: str, observation: str, library: Library) -> Check:
    """Reports a fault that upstream's build 3d7f66d has. A correct installation of the external library only gets a warning."""
    if library is Library.EXTERNAL:
        return Check(name=name, result="warn", message=observation, remedy=_KNOWN_GAP)
    return failed(name, observation, DEFECTIVE)


def name_way_back(check: Check) -> Check:
    """Adapts a failure under the built-in library, unless its cause is known to lie elsewhere."""
    if check.result == "fail" and check.remedy in (DEFECTIVE, NOT_ENFORCED, NOT_COUNTED, _EXITED):
        return replace(check, remedy=WAY_BACK)
    if check.result == "fail" and check.remedy in (_DRIVER, _HANGS):
        return replace(check, remedy=markup(t"{check.remedy}; otherwise, {WAY_BACK}"))
    return check


def report_error(name: str, error: str) -> Check:
    return failed(name, error, next((remedy for words, remedy in _BY_ERROR.items() if words in error), _DRIVER))


def find_driver_remedy(error: str) -> str | None:
    """Returns the remedy for an error of the driver, unless it has none that applies outside a cluster."""
    return next((remedy for words, remedy in _BY_DRIVER_ERROR.items() if words in error), None)


def read_trials[Trial: (RouteResult, LaunchResult, OverheadResult, QuestionResult)](log: str, kind: type[Trial]) -> list[Trial]:
    """Returns the results of one kind of trial. Each error gets the last output of its own process."""

    def own_output(result: Trial) -> str:
        lines = log.partition(encode_trial(result))[0].splitlines()
        return "\n".join(lines[max((index for index, line in enumerate(lines) if PREFIX in line), default=0) :])

    return [replace(trial, error=with_log_context(trial.error, own_output(trial))) for trial in decode_trials(log, kind)]


def with_log_context(error: str, log: str) -> str:
    """Appends the log's last output to an error, unless CUDA returned that error."""
    return with_last_output(error, log) if error and not error.startswith("cu") else error


def with_last_output(message: str, log: str) -> str:
    """Returns the message with the last line that Python, the loader or the enforcement library has logged."""
    lines = [line.strip() for line in log.splitlines() if line.strip() and PREFIX not in line]
    return f"{message}; last output: {lines[-1][:_MAX_LOG_CHARACTERS]}" if lines else message
