"""What a command answers: a document for scripts, and the same for people."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import yaml
from rich.console import RenderableType


class _Dumper(yaml.SafeDumper):
    """Also quotes the strings that only other parsers, such as kubectl's, read as numbers or booleans: 1e5, 08, 0o7, y."""


_Dumper.add_implicit_resolver(
    "tag:yaml.org,2002:float", re.compile(r"([-+]?\.?\d[\d_]*\.?[\d_]*([eE][-+]?\d+)?|0[oOxXbB][\da-fA-F_]+|[yYnN])$"), None
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """`shown` is printed one below the other. `is_good` False: the program ends with 1.

    If it `is_prose`, the terminal wraps its lines, so that a command in one can be copied.
    """

    document: Any
    shown: Sequence[RenderableType]
    is_good: bool = True
    is_prose: bool = False

    def encode(self, form: str) -> str:
        """The document as "json" or "yaml"."""
        plain = json.dumps(self.document, indent=2)
        return f"{plain}\n" if form == "json" else yaml.dump(json.loads(plain), Dumper=_Dumper, sort_keys=False)
