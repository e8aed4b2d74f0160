"""Decodes protobuf and betterproto messages for grpclib."""

from typing import Any

from grpclib.const import Status
from grpclib.encoding.proto import ProtoCodec
from grpclib.exceptions import GRPCError


class StrictCodec(ProtoCodec):
    """A codec that rejects a malformed message with INVALID_ARGUMENT. grpclib's own would report an internal error."""

    def decode(self, data: bytes, message_type: Any) -> Any:  # Any: grpclib's own signature
        try:
            return super().decode(data, message_type)
        except Exception as exc:  # the two parsers raise exceptions of many classes
            raise GRPCError(Status.INVALID_ARGUMENT, f"{message_type.__name__} is malformed") from exc
