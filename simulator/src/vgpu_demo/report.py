"""Prints and checks what the demo shows. A failed check ends the demo with what was expected and what was seen."""

import json
import sys
import time
from pathlib import Path
from typing import Any


class Mismatch(Exception):
    """Raised when what was seen is not what was expected."""

    def __init__(self, what: str, *, expected: object, seen: object) -> None:
        super().__init__(f"{what}: expected {expected}, seen {seen}")


class Report:
    """Prints the lines of a chapter at once, and those of a drill only if `is_verbose`. Keeps both for demo.json."""

    def __init__(self, *, is_verbose: bool = False) -> None:
        self.is_verbose = is_verbose
        self._hidden: list[str] | None = None  # the lines of the current step, unless they are printed
        self._began = time.monotonic()
        self.document: dict[str, Any] = {"steps": [], "containers": []}

    def chapter(self, title: str) -> None:
        self._hidden = None
        self._begin_step(title)

    def drill(self, title: str) -> None:
        """Begins a step that is printed only on request, or by `reveal`."""
        self._hidden = None if self.is_verbose else []
        self._begin_step(title)

    def reveal(self) -> None:
        """Prints the current step if it is hidden, to explain a failure."""
        hidden, self._hidden = self._hidden or [], None
        for line in hidden:
            self.show(line)

    def fact(self, text: str, **facts: object) -> None:
        """Prints one line of the step. `facts` go to demo.json only."""
        self._say(f"  {text}")
        self.document["steps"][-1]["facts"].append({"text": text, **facts})

    def show(self, text: str) -> None:
        sys.stdout.write(text + "\n")
        sys.stdout.flush()

    def container(self, **facts: object) -> None:
        self.document["containers"].append(facts)

    def check(self, what: str, *, expected: object, seen: object) -> None:
        """Returns when both are equal.

        Raises:
            Mismatch: they are not.
        """
        if expected != seen:
            raise Mismatch(what, expected=expected, seen=seen)

    def check_that(self, what: str, holds: bool, *, seen: object) -> None:
        """Returns when the statement holds.

        Raises:
            Mismatch: it does not.
        """
        if not holds:
            raise Mismatch(what, expected="true", seen=seen)

    def write(self, path: Path) -> None:
        path.write_text(json.dumps(self.document, indent=2) + "\n")

    def _begin_step(self, title: str) -> None:
        self._say(f"\n{title}")
        self.document["steps"].append({"title": title, "at_s": round(time.monotonic() - self._began, 2), "facts": []})

    def _say(self, text: str) -> None:
        if self._hidden is None:
            self.show(text)
        else:
            self._hidden.append(text)
