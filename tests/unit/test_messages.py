"""The test kit's `Mentions` accepts any wording, but no wrong fact."""

import pytest

from vgpu_testkit.messages import Mentions


@pytest.mark.parametrize(
    ("text", "is_equal"),
    [
        ("gpu-2 has only 0.5 GiB left", True),
        ("gpu-21 has only 0.5 GiB left", False),
        ("gpu-2 has only 10.5 GiB left", False),
        ("gpu-2 has only 015 GiB left", False),
        ("0.5 GiB of gpu-2", False),
        (None, False),
    ],
)
def test_facts_match_as_whole_words_in_order(text: str | None, is_equal: bool) -> None:
    expected = Mentions("gpu-2", "0.5 GiB")

    assert (text == expected, text != expected) == (is_equal, not is_equal)
