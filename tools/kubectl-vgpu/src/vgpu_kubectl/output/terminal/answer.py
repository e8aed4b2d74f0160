"""The result of a command, as a document for scripts and as text for people."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from rich.console import RenderableType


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
        if form == "json":
            return f"{plain}\n"
        from vgpu_kubectl.output.terminal.yaml_output import as_yaml  # Other forms need not wait for PyYAML.

        return as_yaml(json.loads(plain))
