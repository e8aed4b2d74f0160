"""What `kubectl vgpu` tells its user instead of an answer."""


class ApiFailed(Exception):
    """Raised when the API server cannot be reached or says no, with its own words."""


class Forbidden(ApiFailed):
    """Raised when the user may not see something."""


class NotFound(ApiFailed):
    """Raised when there is no such object, or no such kind of object."""


class Rejected(ApiFailed):
    """Raised when a pod's GPUs cannot be changed as requested."""


class Expired(ApiFailed):
    """Raised when a list has changed too much to be read on as it was. `token` gets the rest of it as it is now."""

    def __init__(self, message: str, token: str) -> None:
        super().__init__(message)
        self.token = token
