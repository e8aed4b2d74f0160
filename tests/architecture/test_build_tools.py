"""`make one-node` and `make release` name a missing tool before they build anything."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
# Python is checked last, and is always missing here.
TOOLS = {"docker": '[ "$1" != build ] || mkdir build; echo 25.0.0', "helm": "echo v3.14.0+g3fc9f4b", "kubectl": "true"}


def errors(folder: Path, target: str, changed: dict[str, str | None]) -> str:
    """Runs make in a new checkout. The `changed` tools are these shell commands, or are missing."""
    (path := folder / "bin").mkdir()
    for name in ("sh", "bash", "sed", "uname", "make", "gzip", "tar", "find", "mkdir", "mktemp", "rm", "dirname"):
        (path / name).symlink_to(shutil.which(name))
    for name, command in (TOOLS | changed).items():
        if command is not None:
            (path / name).write_text(f"#!/bin/sh\n{command}\n")
            (path / name).chmod(0o755)
    for name in ("Makefile", "services", "shared", "tests", "tools"):
        (folder / name).symlink_to(ROOT / name)
    shutil.copytree(ROOT / "deploy", folder / "deploy", ignore=shutil.ignore_patterns("helm", "kustomize"))

    done = subprocess.run(["make", target], cwd=folder, env={"PATH": str(path), "HOME": folder}, capture_output=True, text=True)

    assert (done.returncode, (folder / "build").exists()) == (2, False)
    return done.stderr


@pytest.mark.parametrize("target", ["one-node", "release"])
@pytest.mark.parametrize(
    ("changed", "message"),
    [
        ({"docker": None}, "Docker 25 or newer is required (docker is not found)"),
        ({"docker": "exit 1"}, "The Docker Engine is not reachable"),
        ({"docker": "echo 24.0.7"}, "Docker 25 or newer is required (found: 24.0.7)"),
        ({"docker": "echo 4.9.3"}, "podman and nerdctl cannot replace it"),
        ({"docker": '[ "$1" != buildx ] && echo 29.1.3'}, "Docker's buildx is required"),
        ({"helm": None}, "Helm 3.14 or newer is required"),
        ({"helm": "echo v3.13.3+gc8b9489"}, "Helm 3.14 or newer is required"),
        ({"helm": "echo v3.20.0+gb2e4314"}, "Python 3.14 or newer is required"),
        ({}, "Python 3.14 or newer is required"),
    ],
)
def test_missing_tool_stops_the_build_at_once(tmp_path: Path, target: str, changed: dict[str, str | None], message: str) -> None:
    assert message in errors(tmp_path, target, changed)


@pytest.mark.parametrize(("target", "message"), [("one-node", "Python 3.14"), ("release", "neither kubectl nor kustomize")])
def test_only_a_release_needs_kubectl(tmp_path: Path, target: str, message: str) -> None:
    assert message in errors(tmp_path, target, {"kubectl": None})
