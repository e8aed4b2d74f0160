"""The check that all versioned JSON files share."""

import pytest

from vgpu_state import jsonshape


def test_document_of_the_expected_schema_is_returned_whole():
    assert jsonshape.parse_versioned(b'{"schema": 3, "gpus": {}}', schema=3) == {"schema": 3, "gpus": {}}


@pytest.mark.parametrize(
    ("raw", "message"),
    [
        (b"", "the document is not JSON"),
        (b"\xff{}", "the document is not JSON"),
        (b"[" * 200_000, "the document is not JSON"),
        (b"[]", "the document is not an object"),
        (b"{}", "field schema is missing"),
        (b'{"schema": true}', "field schema is True; expected a whole number"),
        (b'{"schema": 2}', "the schema is 2, but this version reads 1"),
    ],
    ids=["empty", "not UTF-8", "too deep", "a list", "no schema", "a flag", "another schema"],
)
def test_other_content_is_rejected(raw, message):
    with pytest.raises(jsonshape.ShapeError, match=message):
        jsonshape.parse_versioned(raw, schema=1)


@pytest.mark.parametrize("value", [None, 0, 2**64 - 1])
def test_optional_whole_number_is_returned(value):
    assert jsonshape.whole_or_none({"size": value}, "size") == value


@pytest.mark.parametrize("value", [-1, 2**64, True, 1.0, "1"])
def test_optional_whole_number_is_checked(value):
    with pytest.raises(jsonshape.FieldError, match="field size is"):
        jsonshape.whole_or_none({"size": value}, "size")
