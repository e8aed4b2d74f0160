"""The released versions, and what has changed since one of them."""

from __future__ import annotations

import subprocess
from pathlib import Path

from vgpu_testkit.compatibility.commits import REPOSITORY

_LIST = "tests/compatibility/releases.txt"
# The sources of the images, the manifests, the chart and the Python distribution.
_SHIPPED = ("Dockerfile", "docker-compose.yml", "pyproject.toml", "deploy", "services", "shared", "simulator", "tools")


class VersionReleased(Exception):
    """Raised when other code was already released under a version."""


def released(repository: Path = REPOSITORY) -> dict[str, str]:
    """The version of each released commit, oldest first."""
    lines = (repository / _LIST).read_text().splitlines()
    return {commit: version for version, commit in (line.split() for line in lines if not line.startswith("#"))}


def check_unchanged(version: str, repository: Path = REPOSITORY) -> None:
    """Raises VersionReleased if `version` is released and the working tree would ship other files."""
    commit = {number: commit for commit, number in released(repository).items()}.get(version)
    if commit is None:
        return
    commands = (("diff", "--name-only", commit), ("ls-files", "--others", "--exclude-standard"))
    changed = "".join(
        subprocess.check_output(["git", *command, "--", *_SHIPPED], cwd=repository, text=True) for command in commands
    )
    if changed:
        raise VersionReleased(
            f"version {version} was released at {commit}, and nodes keep the images of a tag that they have. "
            f"Raise vgpu_state.__version__ and run `make version`. Changed files:\n{changed}"
        )


def record(commit: str, version: str, repository: Path = REPOSITORY) -> None:
    """Adds a release to the list, unless it is there.

    Raises:
        VersionReleased: another commit has this version.
    """
    known = released(repository)
    if commit in known:
        return
    if version in known.values():
        raise VersionReleased(f"{commit} has version {version}, which is already released: release a commit with a new version")
    with (repository / _LIST).open("a") as file:
        file.write(f"{version} {commit}\n")
