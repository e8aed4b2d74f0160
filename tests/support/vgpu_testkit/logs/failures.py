"""Recognizes tracebacks and failed admission reviews in the lines of a log. Knows nothing of files or of pytest."""

import json
import re
from collections.abc import Iterable

_TRACEBACK = "Traceback (most recent call last)"
_TIMED_OUT = "admission rule timed out"  # the only failed review that the webhook logs without a traceback
# What the interpreter, `threading` and asyncio print before a traceback, or without one.
_HEADER = re.compile(
    r"Exception (ignored|in thread|in callback)|(Task|Future) exception was never retrieved|Task was destroyed but it is pending"
    r"|Fatal Python error|RuntimeWarning: coroutine .* was never awaited"
)
_CHAINED = ("the direct cause of the following exception:", "another exception occurred:")


def find_failures(lines: Iterable[str]) -> list[str]:
    """The text of each failure. A chain of exceptions is one failure, and so is an exception group."""
    failures: list[list[str]] = []
    raw: list[str] = []  # the last failure that is plain text; JSON lines from stdout can interrupt it
    for line in lines:
        if line.startswith('{"'):
            if '"exception"' in line or _TRACEBACK in line or _TIMED_OUT in line:
                failures += _structured(line)
        elif _starts_failure(line, raw):
            raw = [line]
            failures.append(raw)
        elif raw:
            raw.append(line)
    return ["\n".join(lines).rstrip() for lines in failures]


def _structured(line: str) -> list[list[str]]:
    try:
        entry = json.loads(line)
    except ValueError:  # another thread or process wrote into the line
        return [[line]]
    exception = entry.pop("exception", None)
    if exception is not None:
        return [[json.dumps(entry), str(exception)]]
    return [[line]] if entry.get("event") == _TIMED_OUT or _TRACEBACK in line else []


def _starts_failure(line: str, previous: list[str]) -> bool:
    if line.lstrip().startswith("|"):  # a member of an exception group
        return False
    if _TRACEBACK not in line:
        return _HEADER.search(line) is not None and not line.startswith(" ")
    text = "\n".join(previous).rstrip()
    return not text or (_TRACEBACK in text and not text.endswith(_CHAINED))
