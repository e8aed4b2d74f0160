"""Validates the names of nodes and namespaces that the user gives. Each function raises ArgumentTypeError."""

import re
from argparse import ArgumentTypeError

from vgpu_state.errors import MalformedInput
from vgpu_state.ids import parse_node_name

DEFAULT_NAMESPACE = "vgpu-manager"


def parse_node(text: str) -> str:
    try:
        return parse_node_name(text)
    except MalformedInput as error:
        raise ArgumentTypeError(str(error)) from error


def parse_namespace(text: str) -> str:
    if not re.fullmatch(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?", text):
        raise ArgumentTypeError(f"{text!r} is not a valid namespace; use up to 63 lowercase letters, digits and hyphens")
    return text
