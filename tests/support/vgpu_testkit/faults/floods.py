"""What a hostile client may send on registry's socket to use up its memory and its time. Each flood begins a connection."""

from collections.abc import Callable, Mapping

from hpack import Encoder

from vgpu_testkit.faults import garbage

ROUTE = "/registry.VDeviceRegistry/RegisterContainerDevice"
_HEADERS, _RESET, _PING = 1, 3, 6
_CALLS = range(3, 20_003, 2)
_OPENING = garbage.PREFACE + garbage.SETTINGS


def large_headers() -> bytes:
    """Calls whose headers take 60 KB each when decoded, and some 20 bytes when sent. Each call is reset."""
    encoder = Encoder()
    large = [(":method", "POST"), ("x", "~" * 3900)]
    first = garbage.frame(_HEADERS, 4, 1, encoder.encode(large))
    again = encoder.encode([large[0], *[large[1]] * 15])
    calls = b"".join(garbage.frame(_HEADERS, 4, n, again) + garbage.frame(_RESET, 0, n, bytes(4)) for n in _CALLS)
    return _OPENING + first + calls


def resets() -> bytes:
    """Calls that are reset at once."""
    call = Encoder().encode([(":method", "POST"), (":path", ROUTE)])
    calls = b"".join(garbage.frame(_HEADERS, 4, n, call) + garbage.frame(_RESET, 0, n, bytes(4)) for n in _CALLS)
    return _OPENING + calls


def pings() -> bytes:
    """PINGs, each of which wants an answer."""
    return _OPENING + garbage.frame(_PING, 0, 0, bytes(8)) * 20_000


def connections() -> bytes:
    """Nothing: the client only connects."""
    return b""


def calls() -> bytes:
    """Returns a well-formed registration, which is rejected because its names match no container."""
    return garbage.call(ROUTE, garbage.message(b"\x0a\x01p\x12\x01c"))


FLOODS: Mapping[str, Callable[[], bytes]] = {
    "large headers": large_headers,
    "calls that are reset": resets,
    "PINGs": pings,
    "connections": connections,
    "registrations": calls,
}
