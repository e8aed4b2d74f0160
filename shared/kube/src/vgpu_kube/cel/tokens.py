"""Splits a selector into tokens that keep their place in its text, so that one can be replaced and the rest stays. Pure.

The syntax tree cannot be printed again, and exists only for selectors that the CEL library can compile.

Source: cel-spec, doc/langdef.md, "Lexis".
"""

from __future__ import annotations

import re
from dataclasses import dataclass

_TOKEN = re.compile(
    r"""
      (?P<comment> //[^\n]* )
    | (?P<raw_bytes>[bB])? [rR] (?P<raw_quote>'{3}|"{3}|['"]) (?P<raw>.*?) (?:(?P=raw_quote)|\Z)
    | (?P<bytes>[bB])? (?P<quote>'{3}|"{3}|['"]) (?P<quoted>(?:\\.?|[^\\])*?) (?:(?P=quote)|\Z)
    | \w+ | [=!<>]= | && | \|\| | \S
    """,
    re.VERBOSE | re.DOTALL,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Token:
    """`text` is `selector[start:end]`. For a string that excludes the quotes, and escape sequences are not decoded."""

    text: str
    start: int
    end: int
    is_string: bool


def parse_tokens(selector: str) -> list[Token]:
    """The tokens without comments. Invalid CEL has tokens too: the API server reports it."""
    tokens = []
    for found in _TOKEN.finditer(selector):
        if found["comment"] is not None:
            continue
        body = "raw" if found["raw_quote"] else "quoted" if found["quote"] else None
        part = body if body and not (found["bytes"] or found["raw_bytes"]) else 0
        tokens.append(Token(text=found[part], start=found.start(part), end=found.end(part), is_string=bool(part)))
    return tokens
