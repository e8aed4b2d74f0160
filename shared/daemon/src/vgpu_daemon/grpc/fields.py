"""Type checks for the fields of a betterproto message.

betterproto does not check types: a peer that sends a field with another wire type fills a string field with a number or bytes.
"""

from vgpu_state.errors import MalformedInput


def text(value: object, field: str) -> str:
    """Returns the value of a string field. `field` is its name for the error message.

    Raises:
        MalformedInput: the value is not a string.
    """
    if not isinstance(value, str):
        raise MalformedInput(f"{field} is of type {type(value).__name__}; expected a string")
    return value
