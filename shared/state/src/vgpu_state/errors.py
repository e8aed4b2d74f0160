"""The errors that the services raise on purpose. There is one class for each way in which a caller can react.

`vgpu_daemon.grpc.status` turns them into gRPC statuses. A message is for users: it states what was found, in which claim,
container or field, what is allowed, and what to do.
"""

FULL_ERRNOS = ("ENOSPC", "EDQUOT")


class VgpuError(Exception):
    """The base class of all errors that this project raises on purpose."""


class MalformedInput(VgpuError):
    """Raised when a name, uid or message is malformed. Repeating the call does not help."""


class PermissionRefused(VgpuError):
    """Raised when a caller, or the grant in its environment, is not authorized for the request."""


class PreconditionFailed(VgpuError):
    """Raised when the current state prevents a request, as when another claim or container holds the device.

    The call can succeed once that state changes.
    """


class Superseded(VgpuError):
    """Raised when a container requests a partition that it has lost: it was released, or a newer container has taken over."""


class NotReady(VgpuError):
    """Raised when a process cannot respond now, for example because it is starting or shutting down. Retry later."""


class StorageFailed(VgpuError):
    """Raised when the file system fails: disk full, read-only, I/O error. Has the path and the name of the errno."""

    def __init__(self, *, action: str, path: str, error: OSError) -> None:
        import errno

        name = errno.errorcode.get(error.errno or 0, "EIO")
        super().__init__(f"cannot {action} {path}: {name} ({error.strerror})")
        self.path = path
        self.errno_name = name

    @property
    def is_full(self) -> bool:
        """Whether the file system has no free block or inode, or the quota is exceeded."""
        return self.errno_name in FULL_ERRNOS
