"""The value of manager.nvidia.com/use-gpu selects the same GPUs with and without the CEL library."""

import pytest

from vgpu_kube.cel.gpu_choice import parse_choice, read_selector
from vgpu_kube.cel.library import Program
from vgpu_kube.cel.matching import MissingKey, evaluate, read_device
from vgpu_state.errors import MalformedInput

UUID = "GPU-2070c4d1-8a36-4f0e-9b57-00000000000"  # without its last digit
MODELS = (
    "NVIDIA GeForce RTX 3060",
    "NVIDIA GeForce RTX 3060 Ti",
    "NVIDIA L4",
    "NVIDIA L40S",
    "NVIDIA A100-SXM4-40GB",
    "Tesla T4",
    "NVIDIA TITAN X (Pascal)",
)
DEVICES = [
    read_device(
        "manager.nvidia.com", {"attributes": {"productName": {"string": model}, "uuid": {"string": f"{UUID.lower()}{index}"}}}
    )
    for index, model in enumerate(MODELS)
]


@pytest.mark.parametrize(
    ("text", "indexes"),
    [
        *((text, [0, 1]) for text in ("RTX 3060", "rtx3060", "3060", " RTX\u00a0 3060\t", "NVIDIA RTX 3060", "rtx_3060")),
        *((text, [1]) for text in ("3060ti", "NVIDIA-GeForce-RTX-3060-Ti", f"{UUID}1", f"{UUID.upper()}1", f"{UUID[4:]}1")),
        *((text, [2, 5]) for text in ("L4,T4", "L4; NVIDIA T4;", "L4\r\nT4\r\n", f"L4, {UUID}5", f"{UUID}2,{UUID}5")),
        *((text, []) for text in ("A10", "306", "L40", f"{UUID}9", "L.S")),
        ("NVIDIA-NVIDIA A100", [4]),
        ("NVIDIA TITAN X (Pascal)", [6]),
    ],
)
def test_value_selects_by_whole_words_or_uuid(text: str, indexes: list[int]) -> None:
    choice = parse_choice(text)
    program = Program(choice.selector)

    assert read_selector(choice.selector) == choice
    assert [index for index, device in enumerate(DEVICES) if evaluate([choice.selector], device) is True] == indexes
    assert [index for index, device in enumerate(DEVICES) if program.run(device.fields)] == indexes


@pytest.mark.parametrize("text", ["", " ", ",\n"])
def test_empty_value_chooses_nothing(text: str) -> None:
    assert parse_choice(text) is None


@pytest.mark.parametrize(
    "text",
    ["1", "0,1", "GPU 1", UUID, f"MIG{UUID[3:]}1", "!L4", "-L4", "RTX 30*", '["L4"]', "L4')", "L4|T4", "\u041b4", "x" * 65],
)
def test_index_pattern_or_partial_uuid_is_rejected(text: str) -> None:
    with pytest.raises(MalformedInput, match=r"use-gpu has .+; expected a model such as RTX 3060, or a GPU's whole UUID"):
        parse_choice(text)


def test_long_list_is_rejected() -> None:
    with pytest.raises(MalformedInput, match="has 33 entries; list at most 32"):
        parse_choice("L4," * 33)


@pytest.mark.parametrize(("text", "key"), [("L4", "productName"), (f"{UUID}1", "uuid")])
def test_device_without_the_attribute_is_not_ruled_out(text: str, key: str) -> None:
    device = read_device("manager.nvidia.com", {"attributes": {"minor": {"int": 0}}})

    assert evaluate([parse_choice(text).selector], device) == MissingKey(key)


def test_similar_selector_of_a_user_keeps_its_meaning() -> None:
    assert [evaluate([f"!{parse_choice('L4').selector}"], device) for device in DEVICES[2:4]] == [False, True]
