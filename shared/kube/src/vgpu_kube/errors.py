"""Why a request to the API server failed: one class for each reaction that a caller can have."""

from vgpu_state.errors import VgpuError


class ApiUnavailable(VgpuError):
    """Raised when the API server cannot be reached, is overloaded or closed the connection. Retry later.

    `retry_after_s` is set if the API server has requested a retry after that many seconds.
    """

    retry_after_s: int | None = None


class ApiResponseTooLarge(ApiUnavailable):
    """Raised when a response is longer than any object. Request fewer objects."""


class ApiRejected(VgpuError):
    """Raised when the API server rejected a request, such as for an invalid object or a missing permission. Do not retry.

    `status` is the HTTP status, and `reason` the API server's message.
    """

    def __init__(self, request: str, *, status: int, reason: str) -> None:
        super().__init__(f"the API server rejected {request}: {status} {reason}")
        self.status = status
        self.reason = reason


class ApiNotFound(ApiRejected):
    """Raised when the object does not exist (404)."""


class ApiConflict(ApiRejected):
    """Raised when the object has changed meanwhile: its resourceVersion or uid differs, or its name is taken (409)."""


class ApiExpired(ApiRejected):
    """Raised when the API server no longer has the changes since a resourceVersion (410). List the objects again."""
