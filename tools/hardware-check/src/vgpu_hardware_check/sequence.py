"""The order of the checks that use the driver, and when to stop. This runs in the worker process, and only sends messages."""

import tempfile
import traceback
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from vgpu_hardware_check import gpu_checks
from vgpu_hardware_check.container_root import LibraryFiles
from vgpu_hardware_check.limit_checks import check_limits, why_no_room
from vgpu_hardware_check.machine import CannotCheck, DriverUnavailable, Machine, open_machine
from vgpu_hardware_check.nvml_trace import trace_nvml
from vgpu_hardware_check.other_jobs import OtherJobs
from vgpu_hardware_check.policy import summary
from vgpu_hardware_check.recording import Model, record_model
from vgpu_hardware_check.sample_checks import check_samples
from vgpu_hardware_check.worker_process import Send
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed
from vgpu_state.container_abi import Library
from vgpu_state.errors import NotReady

_LIMITS = "the allocation routes, the compute limit, resize and borrowing"
_BUSY = "retry when the GPU is idle, or select another with CUDA_VISIBLE_DEVICES; --allow-busy loads a busy GPU"


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The options of a run. The parent removes `temporary_dir`, because the worker may be killed."""

    library: LibraryFiles | None
    allow_busy: bool
    uses_managed_memory: bool
    temporary_dir: str


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuSelected:
    index: int
    gpu_count: int
    process_view: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelRecorded:
    model: Model


@dataclass(frozen=True, slots=True, kw_only=True)
class NotTested:
    subject: str


@dataclass(frozen=True, slots=True, kw_only=True)
class InvalidInput:
    message: str


class _GpuIsBusy(Exception):
    """Raised to stop the load when another job uses the GPU."""


def run_checks(options: Options, send: Send) -> None:
    """Sends each `Check` when it is known, this module's messages, and those of `nvml_trace`."""
    tempfile.tempdir = options.temporary_dir
    trace_nvml(send)
    try:
        _check_machine(open_machine(), options, send)
    except DriverUnavailable as exc:
        send(failed(summary.DRIVER, exc.problem, exc.remedy))
    except CannotCheck as exc:
        send(InvalidInput(message=str(exc)))
    except _GpuIsBusy:
        send(NotTested(subject="the remaining checks that load the GPU, because it is not known to be idle"))
    except NotReady as exc:
        send(failed(summary.DRIVER, str(exc), gpu_checks.DRIVER_REMEDY))
    except Exception as exc:  # noqa: BLE001 - the root of the worker: the report must say what happened on any machine
        frame = traceback.extract_tb(exc.__traceback__)[-1]
        message = f"the check stopped at {Path(frame.filename).name}, line {frame.lineno}: {type(exc).__name__}: {exc}"
        send(failed(summary.DRIVER, message, gpu_checks.DRIVER_REMEDY))


def _check_machine(machine: Machine, options: Options, send: Send) -> None:
    gpu, inventory = machine.gpu, machine.snapshot.inventory
    if options.library and options.library.kind is Library.EXTERNAL and gpu.is_mig:
        raise CannotCheck(f"GPU {gpu.index} is in MIG mode, which has no shares; omit --library, or select another GPU")
    send(GpuSelected(index=gpu.index, gpu_count=len(inventory.gpus), process_view=inventory.process_view.value))
    if len(inventory.gpus) > 1:
        send(NotTested(subject="the machine's other GPUs"))
    successes = _send_all(
        gpu_checks.check_without_load(machine, options.library.kind if options.library else Library.BUILTIN), send
    )
    send(ModelRecorded(model=record_model(machine)))
    jobs = OtherJobs(machine, partial(_report_job, options, send))
    if gpu.mig_devices or not gpu.is_mig:
        jobs.check_before_load()
        if not jobs.has_found:
            desktop = f"; a desktop holds {mib(jobs.desktop_bytes)}" if jobs.desktop_bytes else ""
            send(passed(summary.IDLE, f"no other job uses the GPU{desktop}"))
    successes |= _send_all(gpu_checks.check_under_load(machine, jobs), send)
    if obstacle := _why_no_limits(machine, successes) or why_no_room(machine, jobs):
        send(NotTested(subject=f"{_LIMITS}, because {obstacle}"))
    elif options.library is None:
        send(NotTested(subject=f"{_LIMITS}, because of --skip-limits"))
    else:
        _send_all(_check_library(machine, options.library, jobs, uses_managed_memory=options.uses_managed_memory), send)


def _check_library(machine: Machine, library: LibraryFiles, jobs: OtherJobs, *, uses_managed_memory: bool) -> Iterator[Check]:
    if library.kind is Library.BUILTIN:
        yield gpu_checks.check_hooks(machine)
    yield from check_limits(machine, library, jobs, uses_managed_memory=uses_managed_memory)
    yield check_samples(machine)
    jobs.check_after_load()


def _why_no_limits(machine: Machine, successes: set[str]) -> str | None:
    if machine.gpu.is_mig:
        return "a GPU in MIG mode has no shares"
    if summary.SHARES not in successes:
        return "dra-plugin would allocate no shares"
    return None if "kernel" in successes else "CUDA does not work"


def _send_all(checks: Iterable[Check], send: Send) -> set[str]:
    """Returns the names of the checks that passed, with or without a warning."""
    successes = set()
    for check in checks:
        send(check)
        if check.result in ("pass", "warn"):
            successes.add(check.name)
    return successes


def _report_job(options: Options, send: Send, description: str) -> None:
    remedy = "for a conclusive result, retry when the GPU is idle" if options.allow_busy else _BUSY
    send(Check(name=summary.IDLE, result="warn", message=description, remedy=remedy))
    if not options.allow_busy:
        raise _GpuIsBusy
