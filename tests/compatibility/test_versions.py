"""Each release has its own version, and therefore its own image tag."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from vgpu_state import __version__
from vgpu_testkit.compatibility import commits, release, versions
from vgpu_testkit.surface import python_names

_VERSION_HEADING = re.compile(r"^## (\d\S+)", re.MULTILINE)


def test_released_code_is_unchanged_under_its_version() -> None:
    versions.check_unchanged(__version__)


def test_changelog_has_the_last_two_versions_and_links_each_earlier_one() -> None:
    changelog = (commits.REPOSITORY / "CHANGELOG.md").read_text()
    linked = [(commits.REPOSITORY / path).read_text() for path in re.findall(r"\((changelogs/[\d.]+x\.md)\)", changelog)]
    newest_first = list(dict.fromkeys([*versions.released().values(), __version__]))[::-1]

    assert _VERSION_HEADING.findall(changelog) == newest_first[:2], "move the oldest section to changelogs/"
    assert _VERSION_HEADING.findall("".join(linked)) == newest_first[2:]


def test_upgrade_starts_from_the_last_release_whose_names_are_recorded() -> None:
    *earlier, last = versions.released()

    assert last == release.COMMIT
    assert {file.stem for file in python_names.FOLDER.glob("*.txt")} - set(earlier) == {last}


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """A repository whose only commit, v1, is released as 1.0.0."""
    for name in ("services/a.py", "deploy/a.yaml", "docs/page", "tests/compatibility/releases.txt"):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text("# empty\n")
    for command in ("init", "add .", "commit --no-gpg-sign --message first", "branch v1"):
        git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", *command.split()]
        subprocess.run(git, cwd=tmp_path, check=True, capture_output=True)
    versions.record("v1", "1.0.0", tmp_path)
    return tmp_path


@pytest.mark.parametrize("name", ["services/a.py", "services/new.py", "deploy/a.yaml", "Dockerfile"])
def test_changed_code_needs_a_new_version(repository: Path, name: str) -> None:
    (repository / name).write_text("changed")
    (repository / "docs/page").write_text("changed")

    versions.check_unchanged("1.0.1", repository)
    with pytest.raises(
        versions.VersionReleased, match=rf"(?s)1.0.0 was released at v1.*`make version`. Changed files:\n{name}\n$"
    ):
        versions.check_unchanged("1.0.0", repository)


def test_changed_manual_keeps_the_version(repository: Path) -> None:
    (repository / "docs/page").write_text("changed")

    assert versions.check_unchanged("1.0.0", repository) is None


def test_version_is_recorded_for_one_commit_only(repository: Path) -> None:
    versions.record("v1", "1.0.0", repository)
    versions.record("v2", "1.1.0", repository)

    with pytest.raises(versions.VersionReleased, match=r"v3 has version 1\.1\.0, which is already released"):
        versions.record("v3", "1.1.0", repository)
    assert versions.released(repository) == {"v1": "1.0.0", "v2": "1.1.0"}
