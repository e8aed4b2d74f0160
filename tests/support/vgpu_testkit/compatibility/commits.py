"""Unpacks earlier commits of this repository."""

import subprocess
from pathlib import Path

REPOSITORY = Path(__file__).parents[4]


class CommitUnavailable(Exception):
    """Raised when git cannot provide a commit, as in a shallow clone or a source archive."""


def unpack(commit: str, directory: Path, *paths: str) -> None:
    """Writes these paths of the commit into `directory`.

    Raises:
        CommitUnavailable: the clone does not have the commit.
    """
    archive = subprocess.run(["git", "archive", commit, *paths], cwd=REPOSITORY, capture_output=True, check=False)
    if archive.returncode != 0:
        raise CommitUnavailable(
            f"cannot read commit {commit} in {REPOSITORY} ({archive.stderr.decode().strip()}): "
            "use a full clone, or run `git fetch --unshallow`"
        )
    directory.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-xp", "-C", directory], input=archive.stdout, check=True)
