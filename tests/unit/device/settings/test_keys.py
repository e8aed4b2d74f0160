"""What is said of the keys without effect."""

import pytest

from vgpu_device.settings.document import parse_document
from vgpu_device.settings.keys import validate_keys
from vgpu_state.errors import MalformedInput


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        (
            "flags:\n  migStratgy: x",
            "line 2, flags.migStratgy: unknown key, ignored; did you mean flags.migStrategy?",
        ),
        (
            "flags:\n  passDeviceSpecs: true",
            "line 2, flags.passDeviceSpecs: unknown key, ignored; did you mean flags.plugin.passDeviceSpecs?",
        ),
        ("migStrategy: x", "line 1, migStrategy: unknown key, ignored; did you mean flags.migStrategy?"),
        (
            "sharing:\n  timeSlicing:\n    resources:\n    - name: gpu\n      replica: 4",
            "line 5, sharing.timeSlicing.resources[0].replica: unknown key, ignored; did you mean "
            "sharing.timeSlicing.resources[].replicas?",
        ),
        (
            "sharing: {time-slicing: 1}",
            "line 1, sharing.time-slicing: unknown key, ignored; did you mean sharing.timeSlicing?",
        ),
        ("colour: blue", "line 1, colour: unknown key, ignored"),
        (
            "resources: {gpus: [{pattern: '*', name: gpu}]}",
            "line 1, resources: has no effect; NVIDIA's plugin ignores it too, and resources keep their names",
        ),
        (
            "flags:\n  gfd: {oneshot: true}",
            "line 2, flags.gfd: has no effect; it is for GPU Feature Discovery; VGPU_LABELS sets where this plugin writes the "
            "node labels",
        ),
        (
            "flags:\n  gdsEnabled: true\n  GDSenabled: false",
            "line 3, flags.GDSenabled: duplicate key in a different case; keep only gdsEnabled",
        ),
        ("version: v0\nversion: v1", "line 2, version: duplicate key; the last one is used"),
    ],
)
def test_a_key_without_effect_is_named_with_its_line_and_what_was_meant(document: str, expected: str) -> None:
    assert validate_keys(parse_document(document.encode())) == (expected,)


def test_every_key_without_effect_is_named() -> None:
    assert len(validate_keys(parse_document(b"a: 1\nb: 2\nflags: {c: 3, plugin: {d: 4}}"))) == 4


def test_scalar_in_place_of_a_mapping_is_rejected() -> None:
    with pytest.raises(MalformedInput, match=r"^line 1, imex: expected a mapping"):
        validate_keys(parse_document(b"imex: 0"))
