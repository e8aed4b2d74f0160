"""Converts between bytes and the two protobuf messages that ttrpc wraps around every call.

As in Go, a field with an unknown number or an unexpected wire type is ignored.
"""

from dataclasses import dataclass

from google.protobuf.message import DecodeError

from vgpu_nri.protocol.errors import ProtocolViolation
from vgpu_proto import ttrpc


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """A call. The caller waits for `timeout_ns`; 0 means without a limit."""

    service: str = ""
    method: str = ""
    payload: bytes = b""
    timeout_ns: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """An answer: a payload, or an error with a gRPC code other than 0 and a message.

    An error has no payload, because Go decodes the payload before it checks the code.
    """

    payload: bytes = b""
    code: int = 0
    message: str = ""


def encode_request(request: Request) -> bytes:
    return ttrpc.Request(
        service=request.service, method=request.method, payload=request.payload, timeout_nano=request.timeout_ns
    ).SerializeToString()


def encode_response(response: Response) -> bytes:
    if not response.code:
        return ttrpc.Response(payload=response.payload).SerializeToString()
    # An error message may contain a path with bytes that are not text. The answer must be sent anyway.
    message = response.message.encode(errors="replace").decode()
    return ttrpc.Response(status=ttrpc.Status(code=response.code, message=message)).SerializeToString()


def decode_request(data: bytes) -> Request:
    """Returns the call in `data`.

    Raises:
        ProtocolViolation: the bytes are not a valid Request.
    """
    try:
        request = ttrpc.Request.FromString(data)
    except DecodeError as exc:
        raise ProtocolViolation(f"invalid ttrpc request of {len(data)} bytes: {exc}") from exc
    return Request(service=request.service, method=request.method, payload=request.payload, timeout_ns=request.timeout_nano)


def decode_response(data: bytes) -> Response:
    """Returns the answer in `data`.

    Raises:
        ProtocolViolation: the bytes are not a valid Response.
    """
    try:
        response = ttrpc.Response.FromString(data)
    except DecodeError as exc:
        raise ProtocolViolation(f"invalid ttrpc response of {len(data)} bytes: {exc}") from exc
    return Response(payload=response.payload, code=response.status.code, message=response.status.message)
