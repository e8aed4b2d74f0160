"""Which named configuration a node selects, by the variables of NVIDIA's config-manager."""

import pytest

from vgpu_device.settings.parse import parse_named_configurations
from vgpu_state.errors import MalformedInput

SHIPPED = {"CONFIG_FILE": "/config/config.yaml", "CONFIG_FILE_SRCDIR": "/config"}


def select(names: str, label: str, environ: dict[str, str]) -> str | None:
    named = parse_named_configurations([], SHIPPED | environ)
    assert named is not None
    return named.selection.select(names.split(), label)


@pytest.mark.parametrize(
    ("names", "label", "environ", "expected"),
    [
        ("a b default", "a", {"DEFAULT_CONFIG": "b"}, "a"),
        ("a b default", "", {"DEFAULT_CONFIG": "b"}, "b"),
        ("a config.yaml default", "", {"DEFAULT_CONFIG": ""}, "default"),
        ("a config.yaml", "", {}, "config.yaml"),
        ("a", "", {}, "a"),
        ("a b", "", {"FALLBACK_STRATEGIES": "named,single,empty"}, None),
        ("default", "", {"FALLBACK_STRATEGIES": "empty,named"}, None),
    ],
)
def test_the_label_wins_over_the_default_and_the_fallbacks(
    names: str, label: str, environ: dict[str, str], expected: str | None
) -> None:
    assert select(names, label, environ) == expected


@pytest.mark.parametrize(
    ("label", "environ", "message"),
    [
        ("c", {"FALLBACK_STRATEGIES": "empty", "NODE_LABEL": "pool"}, "node label pool names the unknown configuration 'c'"),
        ("", {"DEFAULT_CONFIG": "../a"}, "DEFAULT_CONFIG names the unknown configuration '../a'"),
        ("", {}, r"no configuration is the default \(available: a, b\)"),
        ("", {"FALLBACK_STRATEGIES": "first"}, "FALLBACK_STRATEGIES: found 'first'; expected named, single or empty"),
    ],
)
def test_nothing_is_guessed_without_a_match(label: str, environ: dict[str, str], message: str) -> None:
    with pytest.raises(MalformedInput, match=message):
        select("a b", label, environ)


def test_a_config_file_that_the_user_chose_disables_the_selection() -> None:
    assert parse_named_configurations([], SHIPPED | {"CONFIG_FILE": "/config/training"}) is None
