"""What `vgpu-demo` reports when it cannot start. `make test-pip` runs the demo itself."""

import json
import os
import platform
import sys
from pathlib import Path

import pytest

from vgpu_demo.app import main


@pytest.fixture(autouse=True)
def _environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DEMO_RUNTIME", "stand-in")


def test_missing_compiler_is_reported_with_the_packages_to_install(tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))

    assert main([]) == 2
    assert capsys.readouterr().err == (
        "demo: cannot compile the simulated NVIDIA driver: gcc and make not found in PATH. "
        "Install gcc, make and the static C library: `apt install gcc make libc6-dev` on Debian and Ubuntu, "
        "`dnf install gcc make glibc-static` on Fedora and RHEL\n"
    )
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("libc", "found"), [(("glibc", "2.31"), "glibc 2.31"), (("", ""), "none")])
def test_unsuitable_c_library_is_the_first_line(libc, found, monkeypatch, capsys) -> None:
    monkeypatch.setattr(platform, "libc_ver", lambda: libc)

    assert main([]) == 2
    printed = capsys.readouterr()
    assert printed.out == ""
    assert printed.err.startswith(f"demo: glibc 2.34 or newer is required (found: {found}): run this in a container")


def test_failing_compiler_is_reported_with_its_output(tmp_path, monkeypatch, capsys) -> None:
    (tmp_path / "gcc").write_text("#!/bin/sh\necho 'ld: cannot find -lc' >&2\nexit 1\n")
    (tmp_path / "gcc").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    assert main([]) == 2
    error = capsys.readouterr().err
    assert "ld: cannot find -lc" in error
    assert "glibc-static" in error


def test_unknown_runtime_replaces_an_earlier_report(monkeypatch) -> None:
    Path("demo.json").write_text('{"result": "demo ok"}')
    monkeypatch.setenv("DEMO_RUNTIME", "docker")

    assert main(["--report=demo.json"]) == 2
    assert json.loads(Path("demo.json").read_text())["result"].startswith("failed: DEMO_RUNTIME=docker")


@pytest.mark.parametrize(
    ("platform", "arguments", "message"),
    [
        ("darwin", [], "the demo requires Linux"),
        ("linux", ["--native=missing"], "--native: missing has no libnvidia-ml.so.1"),
        ("linux", ["--report=missing/demo.json"], "--report: cannot write missing/demo.json: No such file or directory"),
    ],
)
def test_invalid_invocation_is_rejected_before_anything_starts(platform, arguments, message, monkeypatch, capsys) -> None:
    monkeypatch.setattr(sys, "platform", platform)

    with pytest.raises(SystemExit, match="2"):
        main(arguments)

    assert message in capsys.readouterr().err
