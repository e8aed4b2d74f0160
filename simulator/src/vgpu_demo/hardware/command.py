"""Runs the hardware check, prints its results, and writes the report. Neither has an identifier or a user's path."""

from __future__ import annotations

import hashlib
import json
import platform
import re
import signal
import sys
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path

import structlog

from vgpu_demo.hardware.gpu_checks import check_gpu
from vgpu_demo.hardware.limit_checks import check_limits
from vgpu_demo.hardware.machine import CannotCheck, Machine, open_machine
from vgpu_demo.hardware.recording import record_model
from vgpu_dra.library.probe import probe_library
from vgpu_kubectl.features.selftest.policy.check import Check, format_checks
from vgpu_state import __version__

_PAGE = "docs/operate/hardware-check.md"
_NEVER_TESTED = "Kubernetes, CDI, NRI, registration, preloading, MPS, time slices, MIG changes, the kernel's memory limit"
_LIMITS = "the allocation routes, the compute limit and resize"
_UUID = re.compile(r"[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}", re.IGNORECASE)
# The directories of an absolute path, unless they are the system's. Their names may contain spaces.
_DIRECTORIES = re.compile(r"(?<![\w./])/(?!dev/nvidia|proc/driver/|etc/vgpu-manager/)(?:[^/:;,'\"`]*[^/:;,'\"`\s]/)+")


def check_hardware(*, library_path: Path | None, report_path: Path) -> int:
    """Returns 0 if no check has failed, and 1 otherwise.

    Raises:
        CannotCheck: the check cannot start, or the report cannot be written.
    """
    for number in (signal.SIGTERM, signal.SIGHUP):  # so that the probe does not stay on the GPU
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())  # the services' log lines have UUIDs
    library = _read_library(library_path) if library_path else None
    machine = open_machine()
    if library and machine.gpu.is_mig:
        raise CannotCheck(f"GPU {machine.gpu.index} is in MIG mode, which has no shares; omit --library, or select another GPU")
    _write(report_path, "", mode="a")
    model = record_model(machine)
    checks, not_tested = _run_checks(machine, library)
    has_passed = all(check.result != "fail" for check in checks)
    digest = f"sha256:{hashlib.sha256(library).hexdigest()}" if library else None
    report = {
        "version": __version__,
        "passed": has_passed,
        "system": _describe_system(machine),
        "library_digest": digest,
        "checks": [asdict(check) for check in checks],
        "not_tested": not_tested,
        "model": model,
    }
    _say(*format_checks(checks), *(f"Not tested: {one}" for one in not_tested), *([f"Library: {digest}"] if digest else []))
    _write(report_path, json.dumps(report, indent=2) + "\n", mode="w")
    _say(f"{_summary(checks)} Wrote {report_path}. Please share it: {_PAGE}")
    return 0 if has_passed else 1


def anonymize(message: str) -> str:
    """Without UUIDs, directories and control characters, which the output of the loader or the library may have."""
    printable = "".join(character if character.isprintable() else " " for character in message)
    return _DIRECTORIES.sub(".../", _UUID.sub("...", printable))


def _read_library(path: Path) -> bytes:
    advice = f"{_PAGE} says how to get libvgpu-control.so"
    try:
        if path.exists() and not path.is_file():
            raise CannotCheck(f"--library: {path} is not a file; {advice}")
        library = path.read_bytes()
    except OSError as exc:
        raise CannotCheck(f"--library: cannot read {path}: {exc.strerror}; {advice}") from exc
    if fault := probe_library(library):
        raise CannotCheck(f"--library: dra-plugin would reject {path}, which {fault}; {advice}")
    return library


def _run_checks(machine: Machine, library: bytes | None) -> tuple[list[Check], list[str]]:
    """The checks, and what was not tested."""
    _say(f"Checking GPU {machine.gpu.index}{', which takes about two minutes' if library else ''}...")
    checks, not_tested = list(check_gpu(machine)), [_NEVER_TESTED]
    if machine.gpu.is_mig:
        not_tested.append(f"{_LIMITS}, because a GPU in MIG mode has no shares")
    elif library is None:
        not_tested.append(f"{_LIMITS}; add --library FILE")
    elif not any((check.name, check.result) == ("kernel", "pass") for check in checks):
        not_tested.append(f"{_LIMITS}, because CUDA does not work")
    else:
        checks += check_limits(machine, library)
    if len(machine.look.inventory.gpus) > 1:
        not_tested.append("the machine's other GPUs")
    return [replace(check, message=anonymize(check.message)) for check in checks], not_tested


def _describe_system(machine: Machine) -> dict[str, object]:
    return {
        "architecture": platform.machine(),
        "kernel": re.split(r"[^\d.]", platform.release())[0],  # a custom suffix can name the machine
        "libc": " ".join(platform.libc_ver()),
        "python": platform.python_version(),
        "gpus": len(machine.look.inventory.gpus),
        "expected_process_view": machine.look.inventory.process_view.value,
    }


def _summary(checks: Sequence[Check]) -> str:
    results = [check.result for check in checks]
    counts = ", ".join(f"{results.count(one)} {one}" for one in ("pass", "warn", "fail", "skip") if one in results)
    return f"{'Failed' if 'fail' in results else 'Passed'} ({counts})."


def _write(path: Path, text: str, *, mode: str) -> None:
    try:
        with path.open(mode) as file:
            file.write(text)
    except OSError as exc:
        raise CannotCheck(f"--report: cannot write {path}: {exc.strerror}; name another file") from exc


def _say(*lines: str) -> None:
    sys.stdout.write("".join(f"{line}\n" for line in lines))
    sys.stdout.flush()
