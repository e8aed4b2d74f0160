"""Protobuf's variable-length integers, for the messages that are read and written without a protobuf library."""

_MAX_BYTES = 10


def encode_varint(number: int) -> bytes:
    """A negative number is encoded as its 64-bit two's complement."""
    rest = number & 0xFFFF_FFFF_FFFF_FFFF
    return bytes([rest]) if rest < 0x80 else bytes([rest & 0x7F | 0x80]) + encode_varint(rest >> 7)


def decode_varint(data: bytes, start: int) -> tuple[int, int]:
    """The unsigned number at `start`, and the position after it. Raises ValueError if it does not end within ten bytes."""
    number = 0
    for index, byte in enumerate(data[start : start + _MAX_BYTES]):
        number |= (byte & 0x7F) << 7 * index
        if byte < 0x80:
            return number, start + index + 1
    raise ValueError("a number is truncated")
