"""Runs the hardware check. This process never calls the driver, so it always reacts to signals and writes the report."""

import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import structlog

from vgpu_dra.library.probe import probe_library
from vgpu_hardware_check import sequence
from vgpu_hardware_check.container_root import LibraryFiles, read_builtin
from vgpu_hardware_check.gpu_checks import DRIVER_REMEDY
from vgpu_hardware_check.machine import CannotCheck
from vgpu_hardware_check.nvml_trace import CallReturned, CallStarted
from vgpu_hardware_check.policy import summary
from vgpu_hardware_check.policy.summary import Result
from vgpu_hardware_check.report import PAGE, HardwareReport, print_lines
from vgpu_hardware_check.worker_process import DeadlineExceeded, WorkerLost, run_worker
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, skipped
from vgpu_state.container_abi import Library

_EXIT_CODES = {Result.PASSED: 0, Result.FAILED: 1, Result.INCONCLUSIVE: 3}
_NO_GPU = 2
_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def check_hardware(
    *, library_path: Path | None, report_path: Path, allow_busy: bool, skips_limits: bool, skips_managed: bool
) -> int:
    """Returns 0 if the check passes, 1 if it fails, 2 if no GPU can be read, and 3 if it is inconclusive.

    `library_path` is an external library. Without one, the check uses the built-in library.

    Raises:
        CannotCheck: an option or the selection of the GPU is invalid, or the report cannot be written.
        KeyboardInterrupt: after SIGINT, SIGTERM or SIGHUP. The report has been written.
    """
    sys.stdout.reconfigure(errors="replace")  # type: ignore[union-attr]  # the locale may lack the characters of a message
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())  # the services' log lines have UUIDs
    library = None if skips_limits else _read_external(library_path) if library_path else _read_builtin()
    report = HardwareReport(report_path, library)
    progress = _Progress(report, has_library=library is not None)
    with _interruptible():
        try:
            _check_gpu(progress, library, allow_busy=allow_busy, skips_managed=skips_managed)
            _ignore_signals()
        except KeyboardInterrupt:
            progress.note_interrupt()
            report.finish(Result.INTERRUPTED)
            raise
        result = summary.decide_result(report.checks)
        report.finish(result)
    return _EXIT_CODES[result] if report.gpu else _NO_GPU


def _read_builtin() -> LibraryFiles:
    try:
        return read_builtin()
    except OSError as exc:
        advice = "run `make native` in the checkout, or pass --skip-limits"
        raise CannotCheck(f"cannot read the built-in library {exc.filename}: {exc.strerror}; {advice}") from exc


def _read_external(path: Path) -> LibraryFiles:
    advice = f"{PAGE} says how to get libvgpu-control.so"
    try:
        if path.exists() and not path.is_file():
            raise CannotCheck(f"--library: {path} is not a file; {advice}")
        library = path.read_bytes()
    except OSError as exc:
        raise CannotCheck(f"--library: cannot read {path}: {exc.strerror}; {advice}") from exc
    if fault := probe_library(library):
        raise CannotCheck(f"--library: dra-plugin would reject {path}, which {fault}; {advice}")
    return LibraryFiles(kind=Library.EXTERNAL, content=library)


@contextmanager
def _interruptible() -> Iterator[None]:
    """Makes the first signal raise KeyboardInterrupt. Later ones are ignored, so that they cannot prevent the report."""

    def interrupt(_number: int, _frame: object) -> None:
        _ignore_signals()
        raise KeyboardInterrupt

    handlers = {number: signal.getsignal(number) for number in _SIGNALS}
    for number, handler in handlers.items():
        if handler is not signal.SIG_IGN:  # as under nohup
            signal.signal(number, interrupt)
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def _ignore_signals() -> None:
    for number in _SIGNALS:
        signal.signal(number, lambda _number, _frame: None)  # with SIG_IGN, Python warns of a signal that is already pending


def _check_gpu(progress: _Progress, library: LibraryFiles | None, *, allow_busy: bool, skips_managed: bool) -> None:
    try:
        with tempfile.TemporaryDirectory(prefix="vgpu-hardware-", ignore_cleanup_errors=True) as folder:
            options = sequence.Options(
                library=library, allow_busy=allow_busy, uses_managed_memory=not skips_managed, temporary_dir=folder
            )
            with run_worker(partial(sequence.run_checks, options)) as messages:
                for message in messages:
                    progress.note(message)
    except WorkerLost as exc:
        progress.note_loss(exc)
    except OSError as exc:
        progress.note(failed(summary.DRIVER, f"the check cannot start: {exc}", "check TMPDIR, and the limit on processes"))


class _Progress:
    """Passes the worker's messages to the report, and remembers which NVML call has not returned."""

    def __init__(self, report: HardwareReport, *, has_library: bool) -> None:
        self._report, self._has_library = report, has_library
        self._pending_call: str | None = None

    def note(self, message: object) -> None:
        match message:
            case CallStarted():
                self._pending_call = message.function
            case CallReturned():
                self._pending_call = None
                self._report.nvml_errors |= {message.function: message.error} if message.error else {}
            case Check():
                self._report.add(message)
            case sequence.GpuSelected():
                self._report.gpu = message
                print_lines(f"Checking GPU {message.index}{', which takes about four minutes' if self._has_library else ''}...")
            case sequence.ModelRecorded():
                self._report.model = message.model
            case sequence.NotTested():
                self._report.not_tested.append(message.subject)
            case sequence.InvalidInput():
                raise CannotCheck(message.message)

    def note_loss(self, loss: WorkerLost) -> None:
        subject = "the check" if isinstance(loss, DeadlineExceeded) else self._pending_call or "the driver or the check"
        self._pending_call = None
        self._report.add(failed(summary.DRIVER, f"{subject} {loss}", DRIVER_REMEDY))
        self._report.not_tested.append("the remaining checks on the GPU")

    def note_interrupt(self) -> None:
        if self._pending_call:
            self._report.add(skipped(summary.DRIVER, f"interrupted while waiting for {self._pending_call}"))
        self._report.not_tested.append("the remaining checks, because of the interrupt")
