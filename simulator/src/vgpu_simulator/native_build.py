"""Compiles the simulator's C programs. The package ships their sources, so that installing it needs no compiler."""

import os
import platform
import shutil
import subprocess
from pathlib import Path

_SOURCES = Path(__file__).parent / "native"
_GLIBC = (2, 34)  # from this version on, libc has dlopen and the threads, which the programs assume
_ADVICE = (
    "Install gcc, make and the static C library: `apt install gcc make libc6-dev` on Debian and Ubuntu, "
    "`dnf install gcc make glibc-static` on Fedora and RHEL"
)


class BuildFailed(Exception):
    """Raised when the C programs cannot be compiled; says what to install."""


def check_build_tools() -> None:
    """Raises BuildFailed if gcc or make is missing, or the C library cannot run the programs."""
    if missing := [tool for tool in ("gcc", "make") if shutil.which(tool) is None]:
        raise BuildFailed(f"cannot compile the simulated NVIDIA driver: {' and '.join(missing)} not found in PATH. {_ADVICE}")
    name, version = platform.libc_ver()
    if name != "glibc" or tuple(map(int, version.split(".")[:2])) < _GLIBC:
        raise BuildFailed(
            f"glibc 2.34 or newer is required (found: {f'{name} {version}'.strip() or 'none'}): run this in a container or "
            "virtual machine with Debian 12, Ubuntu 22.04, RHEL 9 or newer"
        )


def build_native(scratch: Path) -> Path:
    """Builds in the empty directory `scratch`. Returns the directory with the results.

    Raises:
        BuildFailed: gcc or make is missing, or fails.
    """
    check_build_tools()
    # Relative paths in a copy, because make cannot handle spaces in them.
    sources = shutil.copytree(_SOURCES, scratch / "sources")
    # -w: a warning of another gcc version must not stop a user.
    command = ["make", "--silent", f"--jobs={os.cpu_count() or 1}", "OUT=../built", "CC=gcc -w"]
    done = subprocess.run(command, cwd=sources, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode != 0:
        raise BuildFailed(f"cannot compile the simulated NVIDIA driver:\n{done.stderr.strip()}\n{_ADVICE}")
    return scratch / "built"
