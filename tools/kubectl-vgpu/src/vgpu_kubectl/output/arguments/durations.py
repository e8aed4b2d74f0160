"""Durations on the command line, written as for Prometheus."""

import re
from argparse import ArgumentTypeError

_UNITS_S = {"w": 604800, "d": 86400, "h": 3600, "m": 60, "s": 1}
_DURATION = re.compile("".join(f"(?:([0-9]{{1,6}}){unit})?" for unit in _UNITS_S))


def parse_duration_s(text: str) -> int:
    """Parses a positive duration, or raises ArgumentTypeError."""
    counts = match.groups("0") if (match := _DURATION.fullmatch(text)) else ()
    if not (seconds := sum(int(count) * unit_s for count, unit_s in zip(counts, _UNITS_S.values(), strict=False))):
        raise ArgumentTypeError(f"{text!r} is not a valid duration; use s, m, h, d or w, such as 90m, 1d12h or 30d")
    return seconds
