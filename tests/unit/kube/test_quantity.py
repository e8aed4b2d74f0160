"""Kubernetes quantities as whole numbers."""

import pytest

from vgpu_kube.quantity import format_size, parse_quantity, round_up_to_mib, shown_bytes, shown_quantity
from vgpu_state.errors import MalformedInput


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("0", 0),
        ("50", 50),
        ("+7", 7),
        ("8Gi", 8589934592),
        ("40960Mi", 42949672960),
        ("1Ki", 1024),
        ("1k", 1000),
        ("2M", 2000000),
        ("1.5Gi", 1610612736),
        (".5Ki", 512),
        ("5.", 5),
        ("1500m", 2),
        ("1m", 1),
        ("1n", 1),
        ("1e3", 1000),
        ("1E3", 1000),
        ("12e-1", 2),
        ("7E", 7000000000000000000),
        ("9223372036854775807", 9223372036854775807),
    ],
)
def test_quantity_is_the_whole_number_rounded_up(text: str, value: int) -> None:
    assert parse_quantity(text, field="memory") == value


@pytest.mark.parametrize("text", ["", "x", "Gi", "0x10", "1e", "1e3Gi", "--1", "1,5", "8Gi\n", "\u0661", "NaN", "inf", "1" * 65])
def test_invalid_quantity_is_rejected_naming_the_field(text: str) -> None:
    with pytest.raises(MalformedInput, match=r"^consumedCapacity\.memory is .*; expected a quantity such as 8Gi$"):
        parse_quantity(text, field="consumedCapacity.memory")


@pytest.mark.parametrize("text", ["-1", "9223372036854775808", "8Ei", "9e999"])
def test_quantity_out_of_range_is_rejected(text: str) -> None:
    with pytest.raises(MalformedInput, match=r"expected 0 to 2\^63-1$"):
        parse_quantity(text, field="memory")


@pytest.mark.parametrize(
    ("amount", "text"),
    [(8 << 30, "8192Mi"), (81559 << 20, "81559Mi"), (85520809985, "85520809985 bytes"), (8192, "8192 bytes"), (0, "0 bytes")],
)
def test_memory_is_shown_in_one_unit(amount: int, text: str) -> None:
    assert shown_bytes(amount) == text


@pytest.mark.parametrize(
    ("text", "meant"),
    [("4GB", "4Gi"), ("4 GiB", "4Gi"), ("4g", "4Gi"), ("8gi", "8Gi"), ("8 Gi", "8Gi"), ("512MB", "512Mi"), ("7.6GB", "7783Mi")],
)
def test_size_with_a_misspelt_unit_gets_a_suggestion(text: str, meant: str) -> None:
    with pytest.raises(MalformedInput, match=rf"^memory is '{text}'; did you mean {meant}\?$"):
        parse_quantity(text, field="memory")


@pytest.mark.parametrize(("field", "text", "example"), [("cores", "4GB", "30"), ("capacity", "x", "8Gi or 30")])
def test_example_is_valid_for_the_field(field: str, text: str, example: str) -> None:
    with pytest.raises(MalformedInput, match=f"such as {example}$"):
        parse_quantity(text, field=field)


@pytest.mark.parametrize(
    ("amount", "as_room", "as_need"),
    [(4 << 30, "4Gi", "4Gi"), ((4 << 30) - 1, "4095Mi", "4Gi"), (8 * 10**9, "7629Mi", "7630Mi"), (0, "0Mi", "0Mi")],
)
def test_room_is_rounded_down_and_a_need_up(amount: int, as_room: str, as_need: str) -> None:
    assert (format_size(amount), format_size(round_up_to_mib(amount))) == (as_room, as_need)


@pytest.mark.parametrize(("stored", "text"), [("85040352460800m", "81101Mi"), ("8G", "8G"), ("8192m", "8192m"), (2, "2")])
def test_stored_fraction_of_a_byte_is_shown_as_its_share(stored: object, text: str) -> None:
    assert shown_quantity(stored) == text
