"""The result of a command, as a document for scripts and as text for people."""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import yaml
from rich.console import RenderableType


class _Dumper(yaml.SafeDumper):
    """A YAML dumper that also quotes the strings that only other parsers, such as kubectl's, read as numbers or booleans.

    Examples are 1e5, 08, 0o7 and y.
    """


_Dumper.add_implicit_resolver(
    "tag:yaml.org,2002:float", re.compile(r"([-+]?\.?\d[\d_]*\.?[\d_]*([eE][-+]?\d+)?|0[oOxXbB][\da-fA-F_]+|[yYnN])$"), None
)


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandResult:
    """The result of a command. `-o` prints `document`; otherwise each item of `shown` is printed on its own lines.

    If `is_good` is False, the program exits with 1.
    """

    document: Any
    shown: Sequence[RenderableType]
    is_good: bool = True

    def encode(self, form: str) -> str:
        """Returns the document as "json" or "yaml"."""
        plain = json.dumps(self.document, indent=2)
        return f"{plain}\n" if form == "json" else yaml.dump(json.loads(plain), Dumper=_Dumper, sort_keys=False)
