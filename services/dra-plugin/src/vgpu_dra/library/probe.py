"""Validates the external library by running it: in a child process, it must enforce a memory limit that we wrote."""

import os
import platform
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import vgpu_daemon
import vgpu_dra
import vgpu_state
from vgpu_daemon.kernel import own_process, syscalls
from vgpu_state.container_abi import CONTROL_ENV, CompatibilityMode
from vgpu_state.files.library import validate_elf, validate_library
from vgpu_state.files.vgpu_config import Limits, Slot, encode_limits

TIMEOUT_S = 10.0

_CHILD = Path(__file__).with_name("probe_child.py")
IMPORT_PATH = ":".join(str(Path(package.__file__ or "").parents[1]) for package in (vgpu_dra, vgpu_daemon, vgpu_state))
"""For the child, which runs without site-packages."""
UUID = "GPU-01234567-89ab-cdef-0123-456789abcdef"
LIMIT_BYTES = 5000 << 20  # needs more than 32 bits
_OUT_OF_MEMORY = 2
LIMITS = Limits(
    pod_uid="",
    pod_name="",
    pod_namespace="",
    container_name="",
    driver_version="",
    cuda_version=(12, 4),
    compatibility_mode=CompatibilityMode.CGROUP_V2,  # needs no registry
    # Not slot 0, which a library with another slot size would still read correctly.
    slots={5: Slot(uuid=UUID, memory_bytes=LIMIT_BYTES, real_memory_bytes=LIMIT_BYTES, cores_percent=0, ceiling_percent=0)},
)


def probe_library(library: bytes, *, timeout_s: float = TIMEOUT_S) -> str | None:
    """Returns the library's fault, as text that follows its path in a message. None if it enforces our limit."""
    if fault := validate_elf(library, machine=platform.machine()):
        return fault
    try:
        outcome = _run_child(library, timeout_s)
    except OSError as exc:
        return f"could not be tested: {exc}"
    if outcome.returncode == -signal.SIGALRM:
        return f"did not finish its test within {timeout_s:g}s"
    if fault := _validate_outcome(outcome):
        # A static check of the file, if it finds a fault, names the cause instead of a symptom.
        return validate_library(library, machine=platform.machine()) or fault + _last_unsupported_call(outcome.stdout)
    return None


def _run_child(library: bytes, timeout_s: float) -> subprocess.CompletedProcess[str]:
    # Only what the interpreter may need is inherited: other variables could configure the library.
    env = dict(CONTROL_ENV, LD_LIBRARY_PATH=os.environ.get("LD_LIBRARY_PATH", ""), PYTHONPATH=IMPORT_PATH)
    with read_only_file(library) as library_fd, read_only_file(encode_limits(LIMITS)) as limits_fd:
        arguments = (_CHILD, timeout_s, library_fd, limits_fd, UUID, LIMIT_BYTES // 2, LIMIT_BYTES + (1 << 20))
        return subprocess.run(
            [*own_process.interpreter(), "-PSB", *map(str, arguments)],
            env=env,
            pass_fds=(library_fd, limits_fd),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
        )


@contextmanager
def read_only_file(content: bytes) -> Iterator[int]:
    with open(syscalls.memfd_create("probe"), "wb") as file:
        file.write(content)
        file.flush()
        syscalls.add_seals(file.fileno(), syscalls.F_SEAL_WRITE | syscalls.F_SEAL_SHRINK | syscalls.F_SEAL_GROW)
        yield file.fileno()


def _validate_outcome(outcome: subprocess.CompletedProcess[str]) -> str | None:
    report = re.search(r"^(\d+) (-?\d+) (-?\d+)$", outcome.stdout, re.MULTILINE)
    if outcome.returncode != 0 or report is None:
        how = signal.strsignal(-outcome.returncode) if outcome.returncode < 0 else f"exit status {outcome.returncode}"
        return f"terminates a CUDA program ({how}){_first_error(outcome.stderr)}"
    total, below, above = map(int, report.groups())
    if total != LIMIT_BYTES:
        return f"reports {total >> 20} MiB under a memory limit of {LIMIT_BYTES >> 20} MiB"
    if below != 0:
        return f"denies an allocation below the memory limit (CUDA error {below})"
    if above != _OUT_OF_MEMORY:
        return "does not deny an allocation above the memory limit"
    return None


def _first_error(log: str) -> str:
    """The library's first error, without its prefix of PID and source line. Else the last line of the log."""
    lines = re.findall(r"^\[vGPU (?:ERROR|FATAL)[^]]*\]: (.*)", log, re.MULTILINE) or log.strip().splitlines()[-1:]
    return f": {lines[0][:200]!r}" if lines else ""


def _last_unsupported_call(output: str) -> str:
    """Returns a clause for a fault that the stub driver may have caused."""
    names = re.findall(r"^unsupported (\w+)$", output, re.MULTILINE)
    return f", after it called {names[-1]}, which the stub driver of this validation does not support" if names else ""
