"""`make demo` and `make test` name a missing requirement in their first line."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from vgpu_simulator import scratch

ROOT = Path(__file__).parents[3]
CONTAINER = "run this in a container or virtual machine with Debian 12, Ubuntu 22.04, RHEL 9 or newer"
GCC = "install it with your package manager or conda, and put it first in PATH as gcc"
GCC_WITHOUT_STATIC_LIBC = 'if [ "$1" = -dumpversion ]; then echo 16; else echo libc.a; fi'
PYTHON = "install one with your package manager, conda or uv, and add PYTHON=/path/to/python to the make command"


def packages(debian: str, fedora: str) -> str:
    return f"run `apt install {debian}` on Debian and Ubuntu, or `dnf install {fedora}` on Fedora and RHEL"


def python_after(statement: str) -> str:
    """A real interpreter that runs the statement before the code of `-c`."""
    return f'exec "$REAL_PYTHON" -c "import sys; {statement}\n$2"'


def first_line(folder: Path, target: str, programs: dict[str, str | None]) -> str:
    """Runs make in a new checkout. `programs` are replaced by these shell commands, or are missing."""
    (folder / "bin").mkdir()
    for name in ("sh", "sed", "uname", "getconf", "gcc", "git", "make"):
        if name not in programs:
            (folder / "bin" / name).symlink_to(shutil.which(name))
    for name, command in programs.items():
        if command is not None:
            (folder / "bin" / name).write_text(f"#!/bin/sh\n{command}\n")
            (folder / "bin" / name).chmod(0o755)
    for name in ("Makefile", "pyproject.toml", "requirements.lock", "services", "shared", "tests", "tools"):
        (folder / name).symlink_to(ROOT / name)
    (folder / "simulator/src/vgpu_simulator/native").mkdir(parents=True)
    (folder / "simulator/src/vgpu_simulator/native/Makefile").write_text("%:\n\t@:\n")
    environment = {"PATH": str(folder / "bin"), "REAL_PYTHON": sys.executable, "GIT_CEILING_DIRECTORIES": str(folder.parent)}

    done = subprocess.run(["make", target], cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    assert done.returncode == 2
    assert not (folder / "build").exists()
    return done.stdout.decode().splitlines()[0]


@pytest.mark.parametrize(("target", "venv"), [("venv", ".venv"), ("build/demo/.ready", "build/demo")])
def test_outdated_environment_is_replaced_not_updated(tmp_path: Path, target: str, venv: str) -> None:
    """The new environment has no pip, so make stops before it installs anything."""
    for name in ("Makefile", "pyproject.toml", "requirements.lock", "services", "tests", "tools"):
        (tmp_path / name).symlink_to(ROOT / name)
    python = tmp_path / "python"
    python.write_text(f'#!/bin/sh\n[ "$2" != venv ] || set -- "$@" --without-pip\nexec "{sys.executable}" "$@"\n')
    python.chmod(0o755)
    (tmp_path / venv / "lib/python3.0").mkdir(parents=True)

    subprocess.run(["make", target, f"PYTHON={python}"], cwd=tmp_path, env={"PATH": os.environ["PATH"]}, capture_output=True)

    assert (tmp_path / venv / "pyvenv.cfg").exists()
    assert not (tmp_path / venv / "lib/python3.0").exists()


@pytest.mark.parametrize("target", ["demo", "test"])
@pytest.mark.parametrize(
    ("programs", "message"),
    [
        ({"uname": "echo Darwin"}, f"Linux is required: {CONTAINER}"),
        ({"getconf": "echo glibc 2.31"}, f"glibc 2.34 or newer is required (found: glibc 2.31): {CONTAINER}"),
        ({"getconf": "exit 1"}, f"glibc 2.34 or newer is required (found: none): {CONTAINER}"),
        ({"gcc": None}, f"GCC 16 or newer is required (gcc is not found): {GCC}"),
        ({"gcc": "echo 15.3.0"}, f"GCC 16 or newer is required (gcc is 15.3.0): {GCC}"),
        ({"gcc": GCC_WITHOUT_STATIC_LIBC}, f"The static C library is required: {packages('libc6-dev', 'glibc-static')}"),
        ({}, f"Python 3.14 or newer is required (python3 is not found): {PYTHON}"),
        ({"python3": "exit 127"}, f"Python 3.14 or newer is required (python3 does not start): {PYTHON}"),
        (
            {"python3": python_after("sys.version_info = (3, 13, 9)")},
            f"Python 3.14 or newer is required (python3 is 3.13): {PYTHON}",
        ),
        (
            {"python3": python_after("sys.version_info = (3, 14, 3); sys.modules['ensurepip'] = None")},
            f"Python's venv module is required: {packages('python3.14-venv', 'python3.14-libs')}",
        ),
    ],
    ids=["macOS", "old glibc", "musl", "no gcc", "old gcc", "static libc", "no Python", "broken Python", "old Python", "venv"],
)
def test_missing_requirement_is_the_first_line(tmp_path: Path, target: str, programs: dict, message: str) -> None:
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)

    assert first_line(tmp_path, target, programs) == message


def test_only_the_tests_need_git(tmp_path: Path) -> None:
    for folder in ("test", "demo", "archive"):
        (tmp_path / folder).mkdir()

    assert first_line(tmp_path / "test", "test", {"git": None}) == f"git is required: {packages('git', 'git')}"
    assert first_line(tmp_path / "archive", "test", {}).startswith("A Git checkout that you own is required")
    assert first_line(tmp_path / "demo", "demo", {"git": None}).startswith("Python 3.14 or newer is required")


def test_shallow_clone_is_named(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    (tmp_path / ".git/shallow").touch()

    assert first_line(tmp_path, "test", {}).endswith("run `git fetch --unshallow`")


@pytest.mark.parametrize("name", ["a-long-name", "a b", "é"])
def test_unusable_tmpdir_is_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    usual = scratch.find_scratch_directory()
    (tmp_path / name).mkdir()
    monkeypatch.setenv("TMPDIR", str(tmp_path / name))
    monkeypatch.setattr(scratch, "_FALLBACKS", ("/absent", str(usual)))

    assert scratch.find_scratch_directory() == usual


def test_no_usable_temporary_directory_is_an_error_with_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TMPDIR")
    monkeypatch.setattr(scratch, "_FALLBACKS", ("/absent",))

    with pytest.raises(scratch.NoScratchDirectory, match="set TMPDIR to one whose path has at most 8 characters"):
        scratch.find_scratch_directory()
