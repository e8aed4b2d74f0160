"""One pod that answers nonsense neither keeps `kubectl vgpu` from answering nor commands the user's terminal."""

import base64
import gzip
import unicodedata
from dataclasses import replace
from typing import Any

import pytest

from vgpu_state.usage import encode_usage
from vgpu_testkit.kubectl import program
from vgpu_testkit.kubectl.documents import our_pod, share_device, slice_of
from vgpu_testkit.kubectl.terminal import USE, Terminal

_DEEP = "[" * 100_000
_MIB = 1 << 20


def _called_gzip(body: bytes) -> dict[str, str]:
    return {"gzip": base64.b64encode(body).decode()}


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (_called_gzip(b"plain text"), "the response is corrupt: invalid gzip data"),
        (_called_gzip(gzip.compress(encode_usage(USE))[:-20]), "the response is corrupt: it is truncated"),
        (_called_gzip(gzip.compress(bytes(9 * _MIB))), "the response is larger than 8 MiB"),
        ("x" * (8 * _MIB + 1), "the response is larger than 8 MiB"),
        (_DEEP, "while decoding a JSON array"),  # the rest depends on the version of Python
        ({"status": 410, "text": '{"metadata": [1], "message": {}}'}, "the API server returned status 410"),
        (encode_usage(replace(USE, node="node-b")).decode(), "the monitor reports a different node"),
    ],
)
def test_top_says_what_is_wrong_with_the_answer_of_a_monitor(terminal: Terminal, answer: Any, reason: str) -> None:
    terminal.answers[program.proxied("monitor", 9405, "usage")] = answer

    shown = terminal.type("top")

    assert (shown.returncode, shown.stderr) == (0, "")
    assert shown.stdout.splitlines()[-1].startswith("GPU usage on node-a is unknown: ")
    assert reason in shown.stdout.splitlines()[-1]


def test_doctor_goes_on_after_nonsense_from_readyz(terminal: Terminal) -> None:
    terminal.objects["pods"] = [our_pod(name, node="node-a", port=port, is_ready=False) for name, port in (("a", 1), ("b", 2))]
    terminal.answers[program.proxied("a", 1, "readyz")] = _called_gzip(b"plain text")
    terminal.answers[program.proxied("b", 2, "readyz")] = {"status": 503, "text": _DEEP}

    shown = terminal.type("doctor")

    assert (shown.returncode, shown.stderr) == (1, "")
    assert "a on node-a is not ready: the response is corrupt" in shown.stdout
    assert "b on node-a is not ready:" in shown.stdout


_COMMANDS = "\x1b[2J\x1b]52;c;aGk=\x07\x9b2J"
_SHOWN = "\N{REPLACEMENT CHARACTER}[2J"


@pytest.mark.parametrize(
    "arguments", [("top",), ("top", "--all"), ("who", "node-a"), ("describe", "notebook"), ("why", "trainer")]
)
def test_no_text_of_others_commands_the_terminal(terminal: Terminal, arguments: tuple[str, ...]) -> None:
    said = encode_usage(replace(USE, unknown=(f"{_COMMANDS} is broken",))).decode()
    terminal.answers[program.proxied("monitor", 9405, "usage")] = said
    terminal.objects["events"][0] = {**terminal.objects["events"][0], "message": _COMMANDS}
    if "--all" in arguments:  # long tables are printed in another way
        gpu = {**share_device(0), "attributes": {"productName": {"string": _COMMANDS}}}
        terminal.objects["resourceslices"] = [slice_of(f"node-{n}", gpu) for n in range(201)]

    shown = terminal.type(*arguments).stdout

    assert _SHOWN in shown
    assert [character for character in shown if character != "\n" and unicodedata.category(character) == "Cc"] == []


def test_error_message_cannot_send_control_sequences_to_the_terminal(terminal: Terminal) -> None:
    rejected = {"kind": "Status", "code": 500, "reason": "InternalError", "message": _COMMANDS}
    terminal.answers["/api/v1/namespaces/default/pods/trainer"] = rejected

    assert terminal.type("why", "trainer").stderr.startswith(f"kubectl vgpu: {_SHOWN}")
