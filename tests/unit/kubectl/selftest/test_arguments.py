"""The units and bounds of the self-test's arguments."""

from __future__ import annotations

from argparse import ArgumentTypeError
from collections.abc import Callable

import pytest

from vgpu_kubectl.features.selftest.policy.arguments import parse_memory_bytes, parse_timeout_s
from vgpu_kubectl.model.objects.names import parse_namespace


def test_values_up_to_the_bounds_are_accepted_in_each_unit() -> None:
    assert [parse_memory_bytes(text) for text in ("1024Mi", "2Gi")] == [1_073_741_824, 2_147_483_648]
    assert [parse_timeout_s(text) for text in ("1", "90s", "60m")] == [1, 90, 3600]
    assert parse_namespace("team-a") == "team-a"


@pytest.mark.parametrize(("parse", "text"), [(parse_memory_bytes, "1023Mi"), (parse_timeout_s, "0s"), (parse_timeout_s, "3601")])
def test_values_beyond_the_bounds_are_rejected(parse: Callable[[str], int], text: str) -> None:
    with pytest.raises(ArgumentTypeError, match=text):
        parse(text)
