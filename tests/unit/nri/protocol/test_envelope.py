"""Request and Response against literal bytes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vgpu_nri.protocol.errors import ProtocolViolation
from vgpu_nri.protocol.ttrpc import envelope
from vgpu_nri.protocol.ttrpc.envelope import Request, Response


def test_request_has_the_bytes_of_the_field_table() -> None:
    request = Request(service="S", method="M", payload=b"\x01\x02", timeout_ns=300)
    data, metadata = b"\x0a\x01S\x12\x01M\x1a\x02\x01\x02\x20\xac\x02", b"\x2a\x06\x0a\x01k\x12\x01v"

    assert envelope.encode_request(request) == data
    assert envelope.decode_request(data + metadata) == request


def test_error_has_its_status_and_no_payload() -> None:
    assert envelope.encode_response(Response(code=9, message="no", payload=b"left out")) == b"\x0a\x06\x08\x09\x12\x02no"


def test_answer_has_its_payload_and_an_empty_status_is_success() -> None:
    assert envelope.encode_response(Response(payload=b"ok")) == b"\x12\x02ok"
    assert envelope.decode_response(b"\x0a\x00\x12\x02ok") == Response(payload=b"ok")


def test_answer_without_payload_is_no_bytes() -> None:
    assert envelope.encode_response(Response()) == b""


def test_message_that_is_not_valid_text_is_still_sent() -> None:
    sent = envelope.encode_response(Response(code=13, message="cannot open \udcff"))

    assert envelope.decode_response(sent) == Response(code=13, message="cannot open ?")


def test_unknown_fields_of_every_size_are_passed_over() -> None:
    unknown = b"\x78\x01" + b"\x79" + b"8" * 8 + b"\x7a\x02ab" + b"\x7d" + b"4" * 4

    assert envelope.decode_request(unknown + b"\x12\x01M" + unknown) == Request(method="M")


def test_field_of_another_wire_type_is_ignored() -> None:
    assert envelope.decode_request(b"\x08\x01\x22\x01S\x12\x01M") == Request(method="M")


MALFORMED = {
    "no length": b"\x0a",
    "short field": b"\x0a\x05S",
    "short field of fixed size": b"\x19" + b"8" * 7,
    "invalid UTF-8": b"\x0a\x03\x12\x01\xff",
    "unterminated group": b"\x1b",
    "field number 0": b"\x02\x00",
    "overlong varint": b"\x20" + b"\xff" * 10 + b"\x01",
    "deep groups": b"\x7b" * 100_000,
}


@pytest.mark.parametrize("form", MALFORMED)
def test_malformed_message_is_rejected(form: str) -> None:
    data = MALFORMED[form]

    with pytest.raises(ProtocolViolation, match=f"invalid ttrpc request of {len(data)} bytes"):
        envelope.decode_request(data)
    with pytest.raises(ProtocolViolation, match=f"invalid ttrpc response of {len(data)} bytes"):
        envelope.decode_response(data)


@given(st.binary(max_size=200))
def test_garbage_never_raises_anything_but_a_violation(data: bytes) -> None:
    for decode in (envelope.decode_request, envelope.decode_response):
        try:
            decode(data)
        except ProtocolViolation:
            continue
