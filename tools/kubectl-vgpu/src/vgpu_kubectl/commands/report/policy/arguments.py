"""Validates the report's command-line values. Times are Unix seconds, in whole minutes."""

import re
from argparse import ArgumentTypeError
from dataclasses import dataclass
from datetime import UTC, datetime

from vgpu_kubectl.commands.report.policy.spans import Span, format_time
from vgpu_kubectl.output.arguments.durations import parse_duration_s
from vgpu_kubectl.transport.errors import ApiFailed

LABEL_PREFIX = "label:"

_LABEL_KEY = re.compile(r"([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?", re.ASCII)
_TIMES = "a month, date or time such as 2026-11, 2026-11-15 or 2026-11-15T08:00+01:00"
_MAX_DAYS = 3660


@dataclass(frozen=True, slots=True)
class RelativeStart:
    """A time relative to the end of the period."""

    seconds: int


def parse_since(text: str) -> int | RelativeStart:
    try:
        return parse_time(text) if "-" in text else RelativeStart(parse_duration_s(text))
    except ArgumentTypeError:
        raise ArgumentTypeError(f"{text!r} is not a valid start; use a duration such as 12h or 30d, or {_TIMES}") from None


def parse_time(text: str) -> int:
    """Parses a month, date or time. Without an offset it is in UTC, so that a report is the same on every machine."""
    try:
        moment = datetime.fromisoformat(f"{text}-01" if re.fullmatch(r"\d{4}-\d\d", text) else text)
        return int(moment.replace(tzinfo=moment.tzinfo or UTC).astimezone(UTC).timestamp()) // 60 * 60
    except ValueError, OverflowError:
        raise ArgumentTypeError(f"{text!r} is not a valid time; use {_TIMES}") from None


def parse_by(text: str) -> str:
    if text != "namespace" and not (text.startswith(LABEL_PREFIX) and _LABEL_KEY.fullmatch(text.removeprefix(LABEL_PREFIX))):
        raise ArgumentTypeError(f"{text!r} is not a valid grouping; use namespace, or a pod label's key as in label:team")
    return text


def plan_period(since: int | RelativeStart, until: int | None, *, now_s: float) -> Span:
    """Returns the period, which ends now at the latest. Raises ApiFailed if it is empty or too long."""
    now = int(now_s) // 60 * 60
    until = now if until is None else until
    start, end = (until - since.seconds if isinstance(since, RelativeStart) else since) // 60 * 60, min(until, now)
    if end - start > _MAX_DAYS * 86400:
        raise ApiFailed(f"the period is longer than {_MAX_DAYS} days; choose a later --since")
    if start >= end:
        raise ApiFailed(f"the period from {format_time(start)} to {format_time(end)} UTC is empty; choose an earlier --since")
    return Span(start, end)
