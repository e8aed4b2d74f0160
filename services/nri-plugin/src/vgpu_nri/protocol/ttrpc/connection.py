"""The two ends of a ttrpc connection. Only unary calls: one request, one answer.

Each call is a stream with an id: the client's request opens it, the server's answer ends it. Both ends remember the unanswered
calls.

Source: containerd/ttrpc PROTOCOL.md; client.go and server.go of 1.2 where it is not specific.
"""

from vgpu_nri.protocol.errors import ProtocolViolation
from vgpu_nri.protocol.ttrpc import envelope, frames
from vgpu_nri.protocol.ttrpc.envelope import Request, Response
from vgpu_nri.protocol.ttrpc.events import (
    ClientEvent,
    RequestMalformed,
    RequestReceived,
    ResponseMalformed,
    ResponseReceived,
    ServerEvent,
)
from vgpu_state.errors import MalformedInput

RESOURCE_EXHAUSTED = 8


class ServerConnection:
    """The server side of a connection."""

    def __init__(self) -> None:
        self._reader = frames.FrameReader()
        self._last_stream_id = 0
        self._unanswered: set[int] = set()

    @property
    def has_unanswered(self) -> bool:
        return bool(self._unanswered)

    @property
    def is_between_messages(self) -> bool:
        return self._reader.is_between_messages

    def receive_data(self, data: bytes) -> list[ServerEvent]:
        """The calls that `data` completes. Other kinds of message are ignored, as Go does.

        Raises:
            ProtocolViolation: the connection must be closed.
        """
        return [self._open(frame) for frame in self._reader.receive_data(data) if frame.kind == frames.REQUEST]

    def send_response(self, stream_id: int, response: Response) -> bytes:
        """The bytes of the answer on this stream. An answer that is too large for the client becomes an error.

        Raises:
            ValueError: no call waits on this stream.
        """
        if stream_id not in self._unanswered:
            raise ValueError(f"no call is pending on stream {stream_id}")
        self._unanswered.discard(stream_id)
        body = envelope.encode_response(response)
        if len(body) > frames.MAX_SENT_BYTES:
            reason = f"the response has {len(body)} bytes; at most {frames.MAX_SENT_BYTES} can be sent"
            body = envelope.encode_response(Response(code=RESOURCE_EXHAUSTED, message=reason))
        return frames.encode(frames.Frame(stream_id, frames.RESPONSE, body))

    def _open(self, frame: frames.Frame) -> ServerEvent:
        if frame.stream_id in self._unanswered:
            raise ProtocolViolation(f"stream {frame.stream_id} was reused while its call was pending")
        self._unanswered.add(frame.stream_id)
        if frame.stream_id % 2 == 0 or frame.stream_id <= self._last_stream_id:
            expected = f"odd and above {self._last_stream_id}"
            return RequestMalformed(frame.stream_id, f"stream id is {frame.stream_id}; expected {expected}")
        self._last_stream_id = frame.stream_id
        try:
            return RequestReceived(frame.stream_id, envelope.decode_request(frame.body))
        except ProtocolViolation as exc:
            return RequestMalformed(frame.stream_id, str(exc))


class ClientConnection:
    """The client side of a connection."""

    def __init__(self) -> None:
        self._reader = frames.FrameReader()
        self._next_stream_id = 1
        self._unanswered: set[int] = set()

    @property
    def is_between_messages(self) -> bool:
        return self._reader.is_between_messages

    def send_request(self, request: Request) -> tuple[int, bytes]:
        """The id of the new stream, and the bytes of the call.

        Raises:
            MalformedInput: the call is too large for a server.
        """
        body = envelope.encode_request(request)
        if len(body) > frames.MAX_SENT_BYTES:
            raise MalformedInput(f"{request.method} has {len(body)} bytes; at most {frames.MAX_SENT_BYTES} can be sent")
        stream_id = self._next_stream_id
        self._next_stream_id += 2
        self._unanswered.add(stream_id)
        return stream_id, frames.encode(frames.Frame(stream_id, frames.REQUEST, body))

    def receive_data(self, data: bytes) -> list[ClientEvent]:
        """The answers that `data` completes. Answers to unknown calls are ignored.

        Raises:
            ProtocolViolation: the connection must be closed.
        """
        return [
            self._finish(frame)
            for frame in self._reader.receive_data(data)
            if frame.kind == frames.RESPONSE and frame.stream_id in self._unanswered
        ]

    def _finish(self, frame: frames.Frame) -> ClientEvent:
        self._unanswered.discard(frame.stream_id)
        try:
            return ResponseReceived(frame.stream_id, envelope.decode_response(frame.body))
        except ProtocolViolation as exc:
            return ResponseMalformed(frame.stream_id, str(exc))
