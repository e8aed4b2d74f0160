"""The product has every entry of the lists in surface/, and no unlisted one."""

from __future__ import annotations

from pathlib import Path

import pytest

from vgpu_testkit.surface import lists


@pytest.mark.parametrize("name", sorted({*lists.EXTRACTORS, *(file.name for file in lists.FOLDER.glob("*.txt"))}))
def test_product_matches_the_list(name: str) -> None:
    differences = lists.differences(lists.FOLDER / name, lists.EXTRACTORS[name]())

    if differences:
        pytest.fail("\n".join([*differences, "See docs/dev/compatibility.md"]), pytrace=False)


def test_renamed_entry_still_fails_after_the_list_is_extended(tmp_path: Path) -> None:
    file = tmp_path / "flags.txt"
    file.write_text("--kept\n--old\n")
    gone = "flags.txt: `--old` is gone from the product; keep it working"
    assert lists.differences(file, ["--kept", "--new"]) == [gone, "flags.txt: `--new` is not listed; run `make surface`"]

    lists.extend(file, ["--kept", "--new"])

    assert file.read_text() == "--kept\n--new\n--old\n"
    assert lists.differences(file, ["--kept", "--new"]) == [gone]
