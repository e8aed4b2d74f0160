"""The one file that users install: it starts fast, also for users without a home."""

import shlex
import shutil
import subprocess
import sys
import tomllib
import zipapp
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import vgpu_kubectl
from vgpu_testkit.host.scripts import python_header

_TOOL = Path(__file__).parents[3] / "tools/kubectl-vgpu"


@pytest.fixture
def program(tmp_path: Path) -> Path:
    packages = tmp_path / "packages"
    shutil.copytree(Path(vgpu_kubectl.__file__).parent, packages / "vgpu_kubectl", ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(_TOOL / "start.py", packages / "__main__.py")
    zipapp.create_archive(packages, tmp_path / "kubectl-vgpu")
    return tmp_path / "kubectl-vgpu"


def _help(program: Path, home: Path) -> str:
    command = [sys.executable, str(program), "--help"]
    return subprocess.run(command, env={"HOME": str(home)}, capture_output=True, text=True, check=True).stdout


def _compiled(home: Path) -> list[str]:
    """The compiled files by the version of the program."""
    found = (home / ".cache/kubectl-vgpu").glob("*/vgpu_kubectl/__pycache__/app.*.pyc")
    return sorted(path.relative_to(home).parts[2] for path in found)


def test_each_version_is_compiled_only_once(program: Path, tmp_path: Path) -> None:
    assert _help(program, tmp_path).startswith("usage: kubectl vgpu ")
    (first,) = _compiled(tmp_path)
    assert _help(program, tmp_path).startswith("usage: kubectl vgpu ")
    assert _compiled(tmp_path) == [first]

    with program.open("ab") as file:
        file.write(b"next version")

    assert _help(program, tmp_path).startswith("usage: kubectl vgpu ")
    assert len(_compiled(tmp_path)) == 2
    assert len(list((tmp_path / ".cache/kubectl-vgpu").iterdir())) == 2


def test_removed_files_are_restored(program: Path, tmp_path: Path) -> None:
    _help(program, tmp_path)
    (file,) = (tmp_path / ".cache/kubectl-vgpu").glob("*/vgpu_kubectl/transport/errors.py")
    file.unlink()

    assert _help(program, tmp_path).startswith("usage: kubectl vgpu ")
    assert file.exists()


def test_it_runs_where_nothing_can_be_unpacked(program: Path) -> None:
    assert _help(program, Path("/dev/null")).startswith("usage: kubectl vgpu ")


@pytest.mark.parametrize("shared", [".", ".cache", ".cache/kubectl-vgpu"])
def test_cache_that_other_users_can_replace_is_not_run(program: Path, tmp_path: Path, shared: str) -> None:
    _help(program, tmp_path)
    (file,) = (tmp_path / ".cache/kubectl-vgpu").glob("*/vgpu_kubectl/app.py")
    file.write_text("main = print".ljust(file.stat().st_size))
    shutil.rmtree(file.parent / "__pycache__")
    (tmp_path / shared).chmod(0o1777)

    assert _help(program, tmp_path).startswith("usage: kubectl vgpu ")


def test_concurrent_first_starts_all_run_unpacked(program: Path, tmp_path: Path) -> None:
    """Python cannot load the CEL library from the archive."""
    (tmp_path / "packages/vgpu_kubectl/app.py").write_text("def main(): print(__file__)")
    zipapp.create_archive(tmp_path / "packages", program)

    with ThreadPoolExecutor(4) as threads:
        (source,) = set(threads.map(_help, [program] * 4, [tmp_path] * 4))

    assert source.startswith(f"{tmp_path}/.cache/kubectl-vgpu/")


_AS_PYTHON_3_13 = """
import runpy, sys
sys.version_info, sys.version = (3, 13, 9), "3.13.9 (main)"
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
"""


def _start_on_old_python(program: Path, folder: Path, *also_old: str) -> subprocess.CompletedProcess[str]:
    for name in ("python3", *also_old):
        (folder / name).write_text(python_header() + _AS_PYTHON_3_13)
        (folder / name).chmod(0o755)
    command = [folder / "python3", program, "why", "--help"]
    return subprocess.run(command, env={"HOME": str(folder), "PATH": str(folder)}, capture_output=True, text=True, check=False)


def test_newer_python_beside_an_old_python3_is_used_and_preferably_that_of_the_build(program: Path, tmp_path: Path) -> None:
    (tmp_path / "packages/cel.cpython-315-x86_64-linux-gnu.so").touch()
    zipapp.create_archive(tmp_path / "packages", program)
    (tmp_path / "python3.15").write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} "$@"\n')
    (tmp_path / "python3.15").chmod(0o755)

    done = _start_on_old_python(program, tmp_path, "python3.14")

    assert (done.returncode, done.stdout.startswith("usage: kubectl vgpu why")) == (0, True)


@pytest.mark.parametrize("mislabelled", [(), ("python3.14",)])
def test_old_python_alone_gets_the_remedy(program: Path, tmp_path: Path, mislabelled: tuple[str, ...]) -> None:
    done = _start_on_old_python(program, tmp_path, *mislabelled)

    assert done.returncode == 1
    assert done.stderr == (
        f"kubectl vgpu needs Python 3.14 or newer, but {sys.executable} is 3.13.9; install python3.14 or a later one on your "
        f"PATH, beside it, or run: /path/to/python3.14 {program}\n"
    )


# Removes what Python lacks on Windows, according to the "Availability" notes of its manual. The standard library chooses its own
# code by sys.platform, so the modules that do so are imported first.
_AS_ON_WINDOWS = """
import os, runpy, shutil, signal, socket, subprocess, sys, tempfile
sys.platform = "win32"
sys.modules.update(dict.fromkeys(["fcntl", "grp", "pty", "pwd", "resource", "termios", "tty"]))
del os.fork, os.getegid, os.geteuid, os.getuid, os.killpg, os.uname, signal.SIGHUP, signal.SIGKILL, signal.SIGPIPE, socket.AF_UNIX
"""
_SCRIPTS = tomllib.loads((_TOOL / "pyproject.toml").read_text())["project"]["scripts"]


@pytest.mark.parametrize(
    "start",
    [
        "runpy.run_path('kubectl-vgpu', run_name='__main__')",
        "runpy.run_module('vgpu_kubectl', run_name='__main__')",
        *(f"sys.argv[0] = '{name}.exe'; import pkgutil; pkgutil.resolve_name('{entry}')()" for name, entry in _SCRIPTS.items()),
    ],
)
def test_windows_users_are_told_to_use_wsl(program: Path, tmp_path: Path, start: str) -> None:
    command = [sys.executable, "-c", _AS_ON_WINDOWS + start, "top"]

    done = subprocess.run(command, cwd=tmp_path, env={"HOME": str(tmp_path)}, capture_output=True, text=True, check=False)

    assert (done.returncode, done.stdout) == (1, "")
    assert (
        done.stderr
        == "kubectl vgpu: Windows is not supported; install kubectl and this plugin in WSL: docs/use/kubectl-vgpu.md\n"
    )
