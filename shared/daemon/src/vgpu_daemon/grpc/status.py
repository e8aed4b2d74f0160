"""Turns our domain errors into gRPC statuses, and back in the process that called."""

from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_state import errors

_STATUS_BY_ERROR: dict[type[errors.VgpuError], Status] = {
    errors.MalformedInput: Status.INVALID_ARGUMENT,
    errors.PermissionRefused: Status.PERMISSION_DENIED,
    errors.PreconditionFailed: Status.FAILED_PRECONDITION,
    errors.Superseded: Status.ABORTED,
    errors.NotReady: Status.UNAVAILABLE,
    errors.StorageFailed: Status.INTERNAL,
}


def to_grpc(error: errors.VgpuError) -> GRPCError:
    """The gRPC error for a domain error, with its message. A class that is not in the table becomes INTERNAL."""
    for kind, status in _STATUS_BY_ERROR.items():
        if isinstance(error, kind):
            return GRPCError(status, str(error))
    return GRPCError(Status.INTERNAL, str(error))


class PeerFailed(errors.VgpuError):
    """Raised when the other process answered INTERNAL, UNKNOWN or UNIMPLEMENTED."""


def from_grpc(error: GRPCError) -> errors.VgpuError:
    """The domain error that the other process raised, with its message."""
    message = error.message or error.status.name
    for kind, status in _STATUS_BY_ERROR.items():
        if status is error.status and kind is not errors.StorageFailed:
            return kind(message)
    if error.status in (Status.DEADLINE_EXCEEDED, Status.CANCELLED, Status.RESOURCE_EXHAUSTED):
        return errors.NotReady(message)
    return PeerFailed(message)
