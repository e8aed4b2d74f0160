"""Validates the self-test's command-line values. Each function raises ArgumentTypeError."""

from __future__ import annotations

import re
from argparse import ArgumentTypeError

from vgpu_kubectl.model.objects.names import parse_namespace as parse_namespace
from vgpu_kubectl.model.objects.names import parse_node as parse_node

_MIN_MEMORY_BYTES = 1 << 30
_MAX_TIMEOUT_S = 3600


def parse_memory_bytes(text: str) -> int:
    match = re.fullmatch(r"([0-9]{1,7})(Mi|Gi)", text)
    if not match or (amount := int(match[1]) << {"Mi": 20, "Gi": 30}[match[2]]) < _MIN_MEMORY_BYTES:
        raise ArgumentTypeError(f"{text!r} is not a valid size; use whole Mi or Gi, at least 1Gi for two CUDA contexts")
    return amount


def parse_timeout_s(text: str) -> int:
    match = re.fullmatch(r"([0-9]{1,4})([sm]?)", text)
    if not match or not 1 <= (seconds := int(match[1]) * (60 if match[2] == "m" else 1)) <= _MAX_TIMEOUT_S:
        raise ArgumentTypeError(f"{text!r} is not a valid timeout; use 1s to 60m, such as 90s or 2m")
    return seconds
