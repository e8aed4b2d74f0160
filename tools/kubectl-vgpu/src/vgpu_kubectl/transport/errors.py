"""What `kubectl vgpu` tells its user instead of an answer."""

from collections.abc import Mapping
from typing import Any


class ApiFailed(Exception):
    """Raised when the API server cannot be reached or says no, with its own words."""


class Forbidden(ApiFailed):
    """Raised when the user may not see something, or admission denies a write. `status` is the API server's response."""

    def __init__(self, *args: object, status: Mapping[str, Any] | None = None) -> None:
        super().__init__(*args)
        self.status = status or {}


class NotFound(ApiFailed):
    """Raised when there is no such object, or no such kind of object."""


class Rejected(ApiFailed):
    """Raised when a pod's GPUs cannot be changed as requested."""


class Expired(ApiFailed):
    """Raised when a list has changed too much to be read on as it was. `token` gets the rest of it as it is now."""

    def __init__(self, message: str, token: str) -> None:
        super().__init__(message)
        self.token = token
