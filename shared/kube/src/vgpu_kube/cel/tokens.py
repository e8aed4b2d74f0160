"""Splits a selector into tokens with their offsets, so that one can be replaced without changing the rest. Pure.

The syntax tree cannot be printed again, and exists only for selectors that the CEL library can compile.

Source: cel-spec, doc/langdef.md, "Lexis".
"""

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
    """A token, whose `text` is `selector[start:end]`. A string excludes its quotes, and its escapes are not decoded."""

    text: str
    start: int
    end: int
    is_string: bool


def parse_tokens(selector: str) -> list[Token]:
    """Returns the tokens without comments. It accepts invalid CEL, which the API server reports."""
    tokens = []
    for match in _TOKEN.finditer(selector):
        if match["comment"] is not None:
            continue
        body = "raw" if match["raw_quote"] else "quoted" if match["quote"] else None
        part = body if body and not (match["bytes"] or match["raw_bytes"]) else 0
        tokens.append(Token(text=match[part], start=match.start(part), end=match.end(part), is_string=bool(part)))
    return tokens
