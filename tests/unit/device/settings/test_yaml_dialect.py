"""Forms of YAML. The expected values are what NVIDIA's api/config/v1 (commit 1b826acc6) reads from the same bytes."""

import pytest

from vgpu_device.settings.parse import parse_settings
from vgpu_state.errors import MalformedInput

BLOCK = "version: v1\nsharing:\n  timeSlicing:\n    resources:\n    - name: nvidia.com/gpu\n      replicas: 8\n"
JSON = '{\n\t"sharing":{"timeSlicing":{\n\t\t"resources":[{"name":"nvidia.com/\\u0067pu","replicas":8}]}}\n}'
UUID = "5e5a3bb1-7d0c-4d58-9c1a-000000000002"


def entry(keys: str, before: str = "") -> str:
    return f"{before}\nsharing: {{timeSlicing: {{resources: [{{name: gpu, {keys}}}]}}}}\n"


NUMBERS = (
    "+8",
    "010",
    "0o10",
    "0x8",
    "0X8",
    "0b1000",
    "0_10",
    "8_",
    "08",
    "8.",
    "8.0",
    "8e0",
    ".8e1",
    "!!int '010'",
    "!!float 8",
)
EIGHT_REPLICAS = {
    **{number: entry(f"replicas: {number}") for number in NUMBERS},
    "json": JSON,
    "crlf": BLOCK.replace("\n", "\r\n"),
    "cr": BLOCK.replace("\n", "\r"),
    "markers": f"%YAML 1.1\n---\n{BLOCK}...\n",
    "second document": f"{BLOCK}---\nversion: [\n",
    "block scalar": BLOCK.replace("v1", ">-\n  v1"),
    "binary": BLOCK.replace("v1", "!!binary djE="),
    "own tag": BLOCK.replace("v1", "!site v1"),
    "explicit key": BLOCK.replace("sharing:", "? 'sharing'\n:"),
    "alias": entry("replicas: *n", "x: &n 8"),
    "alias as key": entry("*k : 8", "x: &k replicas"),
    "anchor defined again": entry("replicas: *n", "x: [&n 2, &n 8]"),
    "merge": entry("<<: *a", "x: &a {replicas: 8}"),
    "nested merge": entry("<<: {<<: {replicas: 8}}"),
    "key after merge": entry("<<: {replicas: 9}, replicas: 8"),
    "key before merge": entry("replicas: 9, <<: {replicas: 8}"),
    "merge list": entry("<<: [{replicas: 8}, {replicas: 9}]"),
    "two merges": entry("<<: {replicas: 9}, <<: {replicas: 8}"),
    "quoted merge key": entry("replicas: 8, '<<': {replicas: 9}"),
    "merge at the top": "<<: {" + entry("replicas: 8").strip() + "}",
    "repeated key": "sharing: 7\n" + BLOCK,
    "repeated resource": BLOCK + "    - {name: gpu, replicas: 2}\n",
    "case": BLOCK.replace("sharing", "SHARING").replace("timeSlicing", "timeslicing"),
    "two spellings of a section": BLOCK + "Sharing: {}\n",
    "two spellings of a key": entry("replicas: 8, Replicas: 9"),
    "dotted keys": BLOCK + "chart.version: 3\nflags.plugin: 3\n",
    "keys that are not strings": BLOCK + "1: a\nyes: b\n",
    "nulls": BLOCK + "flags: ~\nimex: {channelIDs: [null]}\n",
    "channel": BLOCK + "imex: {channelIDs: [0x0]}\n",
    "device count": entry("replicas: 8, devices: 0x2"),
    "devices": entry(f"replicas: 8, devices: [+1, 0:1, ~, GPU-{UUID.replace('-', '')}, 'MIG-{{{UUID}}}']"),
    "deep": BLOCK + "x: " + "[" * 900 + "]" * 900,
}


@pytest.mark.parametrize("form", EIGHT_REPLICAS)
def test_each_form_means_what_it_means_to_nvidia(form: str) -> None:
    text = EIGHT_REPLICAS[form]
    for raw in (text.encode(), *(f"\ufeff{text}".encode(encoding) for encoding in ("utf-8", "utf-16-le", "utf-16-be"))):
        sharing = parse_settings([], {}, raw).settings.sharing

        assert sharing is not None
        assert sharing.replicas == {"nvidia.com/gpu": 8}


INVALID = {
    "fraction": (entry("replicas: 2.5"), "not a valid replica count"),
    "base 60": (entry("replicas: 1:30"), "not a valid replica count"),
    "overflow": (entry("replicas: " + "9" * 5000), "not a valid replica count"),
    "merged scalar": (entry("<<: 8"), "line 2: invalid YAML: `<<` takes a mapping or a list of mappings"),
    "cycle": ("flags: &a {<<: *a}", "line 1: invalid YAML: the anchor a contains itself"),
    "no anchor": ("flags: *a", "line 1: invalid YAML: found undefined alias"),
    "binary": ("version: !!binary a", "line 1: invalid YAML: the !!binary value is not base64"),
    "too deep": ("- " * 50_000, "line 1: invalid YAML: .* nesting"),
}


@pytest.mark.parametrize("form", INVALID)
def test_what_nvidia_rejects_is_rejected_with_the_reason(form: str) -> None:
    text, message = INVALID[form]

    with pytest.raises(MalformedInput, match=message):
        parse_settings([], {}, text.encode())


def test_overriding_a_merged_key_is_not_a_duplicate() -> None:
    assert parse_settings([], {}, EIGHT_REPLICAS["key after merge"].encode()).warnings == ()


def test_merges_of_merges_are_not_expanded_exponentially() -> None:
    levels = "".join(f"- &a{n + 1} {{<<: [*a{n}, *a{n}]}}\n" for n in range(100))

    parsed = parse_settings([], {}, f"x:\n- &a0 {{migStrategy: mixed}}\n{levels}flags: *a100".encode())

    assert parsed.settings.mig_strategy == "mixed"


def test_spellings_that_nvidia_ignores_get_a_warning() -> None:
    assert parse_settings([], {}, entry("replicas: 8, Devices: all", "flags.migStrategy: mixed").encode()).warnings == (
        "line 1, flags.migStrategy: unknown key, ignored; write the parts of a dotted key as nested keys",
        "line 2, sharing.timeSlicing.resources[0].Devices: read as devices, although NVIDIA's plugin ignores this spelling",
    )
