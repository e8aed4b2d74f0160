"""Reads and edits Kubernetes objects in protobuf encoding by field number, without their schemas. Other fields keep their bytes.

Source: https://kubernetes.io/docs/reference/using-api/api-concepts/#protobuf-encoding, and `Unknown` in k8s.io/apimachinery,
pkg/runtime/generated.proto.
"""

from collections.abc import Iterable, Iterator

from vgpu_state.varint import decode_varint, encode_varint

CONTENT_TYPE = "application/vnd.kubernetes.protobuf"
MAGIC = b"k8s\0"

_OBJECT = 2  # Unknown.raw
_VARINT, _DELIMITED = 0, 2
_FIXED_BYTES = {1: 8, 5: 4}


def unwrap(body: bytes) -> bytes:
    """The object in a response.

    Raises:
        ValueError: the body is not valid. All functions that read a message raise it.
    """
    if not body.startswith(MAGIC):
        raise ValueError("the protobuf prefix is missing")
    return value(body.removeprefix(MAGIC), _OBJECT)


def rewrap(body: bytes, message: bytes) -> bytes:
    """The same body with another object of the same kind."""
    return MAGIC + with_values(body.removeprefix(MAGIC), _OBJECT, [message])


def values(message: bytes, number: int) -> list[bytes]:
    """The values of a repeated field of strings or messages."""
    return [content for field_number, content, _ in _fields(message) if field_number == number]


def value(message: bytes, *path: int) -> bytes:
    """The string or message at this path of field numbers. Empty if it is not set."""
    for number in path:
        message = (values(message, number) or [b""])[-1]
    return message


def with_values(message: bytes, number: int, contents: Iterable[bytes]) -> bytes:
    """The message with these strings or messages as the only values of a field."""
    kept = (encoded for field_number, _, encoded in _fields(message) if field_number != number)
    return b"".join((*kept, *(encode_field(number, content) for content in contents)))


def encode_field(number: int, content: bytes) -> bytes:
    return encode_varint(number << 3 | _DELIMITED) + encode_varint(len(content)) + content


def _fields(message: bytes) -> Iterator[tuple[int, bytes, bytes]]:
    """The number, content and complete encoding of each field."""
    start = 0
    while start < len(message):
        key, position = decode_varint(message, start)
        if key & 7 == _VARINT:
            _, end = decode_varint(message, position)
        elif key & 7 == _DELIMITED:
            length, position = decode_varint(message, position)
            end = position + length
        elif key & 7 in _FIXED_BYTES:
            end = position + _FIXED_BYTES[key & 7]
        else:
            raise ValueError(f"unknown wire type {key & 7}")
        if end > len(message):
            raise ValueError("a field is truncated")
        yield key >> 3, message[position:end], message[start:end]
        start = end
