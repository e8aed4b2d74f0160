"""The events that a ttrpc connection reports."""

from dataclasses import dataclass

from vgpu_nri.protocol.ttrpc.envelope import Request, Response


@dataclass(frozen=True, slots=True)
class RequestReceived:
    """A call that waits for a response on this stream."""

    stream_id: int
    request: Request


@dataclass(frozen=True, slots=True)
class RequestMalformed:
    """A malformed call. Answer it with an error, so that the caller does not wait until its timeout."""

    stream_id: int
    reason: str


@dataclass(frozen=True, slots=True)
class ResponseReceived:
    """The answer to one of our calls."""

    stream_id: int
    response: Response


@dataclass(frozen=True, slots=True)
class ResponseMalformed:
    """A malformed answer to one of our calls. There will be no other."""

    stream_id: int
    reason: str


ServerEvent = RequestReceived | RequestMalformed
ClientEvent = ResponseReceived | ResponseMalformed
