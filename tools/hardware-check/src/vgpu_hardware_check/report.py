"""Collects the results of a run, prints them, and writes the report. Neither output has an identifier or a user's path."""

import hashlib
import json
import os
import platform
import re
import shutil
import sys
from dataclasses import asdict, replace
from pathlib import Path

from vgpu_hardware_check.container_root import LibraryFiles
from vgpu_hardware_check.machine import CannotCheck
from vgpu_hardware_check.policy import summary
from vgpu_hardware_check.policy.summary import Result
from vgpu_hardware_check.recording import Model
from vgpu_hardware_check.sequence import GpuSelected
from vgpu_kubectl.commands.selftest.policy.check import Check, format_check
from vgpu_kubectl.output.commands import wrap
from vgpu_state import __version__

PAGE = "docs/operate/hardware-check.md"
_NEVER_TESTED = "Kubernetes, CDI, NRI, registration, MPS, time slices, MIG changes, the kernel's memory limit"
_HOST_PID_NAMESPACE = "pid:[4026531836]"  # PROC_PID_INIT_INO; source: Linux, include/linux/proc_ns.h
_NAME_WIDTH = len("route-host-managed")
_UUID = re.compile(r"[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}", re.IGNORECASE)
# The directories of an absolute path, unless they are the system's. Their names may contain spaces.
_DIRECTORIES = re.compile(r"(?<![\w./])/(?!dev/nvidia|proc/driver/|etc/vgpu-manager/)(?:[^/:;,'\"`]*[^/:;,'\"`\s]/)+")


class HardwareReport:
    """The report of a run. Its file is rewritten after each check, so that it also survives SIGKILL.

    `nvml_errors` has the last error of each NVML function that has returned one. A failed write raises CannotCheck.
    """

    def __init__(self, path: Path, library: LibraryFiles | None) -> None:
        self._path = path
        self._digest = f"sha256:{hashlib.sha256(library.content).hexdigest()}" if library else None
        self._library = library.kind if library else None
        self._checks: dict[str, Check] = {}
        self.gpu: GpuSelected | None = None
        self.model: Model | None = None
        self.not_tested = [_NEVER_TESTED]
        self.nvml_errors: dict[str, str] = {}
        is_new = not os.path.lexists(path)
        self._write("", mode="a")
        self._is_regular = path.is_file()  # a pipe or a terminal gets only the final report
        if is_new:
            path.unlink()

    @property
    def checks(self) -> list[Check]:
        return summary.discount_disturbed(list(self._checks.values()))

    def add(self, check: Check) -> None:
        """Prints the check. It replaces an earlier one of the same name."""
        self._checks[check.name] = check = replace(check, message=" ".join(anonymize(check.message).split()))
        if self._is_regular:
            self._save(Result.INTERRUPTED)
        print_lines(format_check(check, name_width=_NAME_WIDTH, columns=_read_columns()))

    def finish(self, result: Result) -> None:
        """Prints the remedies and the summary, and writes the final report."""
        checks = self.checks
        self._save(result)
        if discounted := [check.name for check in checks if check != self._checks[check.name]]:
            print_lines(f"Ignore these results, which the other job may have caused: {', '.join(discounted)}")
        print_lines(
            *(f"→ {remedy}" for remedy in dict.fromkeys(check.remedy for check in checks if check.remedy)),
            *(f"Not tested: {subject}" for subject in self.not_tested),
            *([f"Library: {self._library}, {self._digest}"] if self._digest else []),
            f'Wrote {self._path}. Please attach it to an issue, with the form "Hardware report": {PAGE}',
            summary.format_last_line(result, checks),
        )

    def _save(self, result: Result) -> None:
        checks = self.checks
        document = {
            "version": __version__,
            "passed": result is Result.PASSED,
            "result": result,
            "summary": summary.format_last_line(result, checks),
            "system": self._describe_system(),
            "library": self._library,
            "library_digest": self._digest,  # of the file, as `sha256sum` prints it on a node; not of the image
            "checks": [asdict(check) for check in checks],
            "not_tested": self.not_tested,
            "nvml_errors": self.nvml_errors,
            "model": self.model,
        }
        self._write(json.dumps(document, indent=2) + "\n", mode="w")

    def _describe_system(self) -> dict[str, object]:
        return {
            "architecture": platform.machine(),
            "kernel": re.split(r"[^\d.]", platform.release())[0],  # a custom suffix can name the machine
            "libc": " ".join(platform.libc_ver()),
            "python": platform.python_version(),
            "gpus": self.gpu.gpu_count if self.gpu else None,
            "expected_process_view": self.gpu.process_view if self.gpu else None,
            # Only in a container does the check `processes` show which PIDs the driver reports.
            "pid_namespace": "host" if os.path.realpath("/proc/self/ns/pid").endswith(_HOST_PID_NAMESPACE) else "container",
        }

    def _write(self, text: str, *, mode: str) -> None:
        try:
            with self._path.open(mode) as file:
                file.write(text)
        except OSError as exc:
            raise CannotCheck(f"--report: cannot write {self._path}: {exc.strerror}; name another file") from exc


def anonymize(message: str) -> str:
    """Removes UUIDs, directories and control characters, which the output of the loader or the library may have."""
    printable = "".join(character if character.isprintable() else " " for character in message)
    return _DIRECTORIES.sub(".../", _UUID.sub("...", printable))


def print_lines(*lines: str) -> None:
    """Prints the lines. The report is still needed after the terminal or the pipe has closed, so that is no error."""
    columns = _read_columns()
    try:
        sys.stdout.write("".join(f"{part}\n" for line in lines for part in (wrap(line, columns) if columns else [line])))
        sys.stdout.flush()
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes again at exit


def _read_columns() -> int | None:
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else None
