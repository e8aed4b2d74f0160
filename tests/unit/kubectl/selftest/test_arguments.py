"""The units and bounds of the self-test's arguments."""

from argparse import ArgumentTypeError
from collections.abc import Callable

import pytest

from vgpu_kubectl.commands.selftest.policy.arguments import parse_memory_bytes, parse_timeout_s
from vgpu_kubectl.model.objects.names import parse_namespace


def test_values_up_to_the_bounds_are_accepted_in_each_unit() -> None:
    assert [parse_memory_bytes(text) for text in ("1024Mi", "02Gi", "1.5Gi", "2G")] == [1 << 30, 2 << 30, 1536 << 20, 1908 << 20]
    assert [parse_timeout_s(text) for text in ("1", "0090", "90s", "1m30s", "60m", "1h")] == [1, 90, 90, 90, 3600, 3600]
    assert parse_namespace("team-a") == "team-a"


@pytest.mark.parametrize(
    ("parse", "text"),
    [
        *((parse_memory_bytes, text) for text in ("1023Mi", "2", "-2Gi", "2GB", "1e30")),
        *((parse_timeout_s, text) for text in ("0", "0s", "3601", "1h1s", "1m30", "soon")),
    ],
)
def test_values_beyond_the_bounds_are_rejected(parse: Callable[[str], int], text: str) -> None:
    with pytest.raises(ArgumentTypeError, match=text):
        parse(text)
