"""The product's docstrings, comments and loop variables follow STYLE.md."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]

# The words of STYLE.md's table that have no standard meaning in this code. "Connection refused" is the kernel's term.
REJECTED = re.compile(
    r"\b(?:(?<!connection )refus(?:e|es|ed|ing|al|als)|judg(?:e|es|ed|ing|ement|ment)|keepers?|a look|ill|in charge"
    r"|(?:is|are) (?:well|away)(?!-)|(?:a|the) spare|(?:gives?|gave|given) away|(?:asks?|asked) again|(?:go|goes) back"
    r"|kept apart|anew|rights|whoever|somebody|nobody)\b",
    re.IGNORECASE,
)
_CODE = re.compile(r"`[^`]*`|\"[^\"\n]*\"|\S*[/_]\S*")  # names, quoted text and paths keep their spelling
_COMMENT = re.compile(r"(?:^|  )# (.*)")


def findings(source: str) -> Iterator[tuple[int, str]]:
    """Yields the line and the text of each violation."""
    texts = [(number, match[1]) for number, line in enumerate(source.splitlines(), 1) if (match := _COMMENT.search(line))]
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Expr(value=ast.Constant(value=str(docstring))):
                texts.append((node.lineno, docstring))
            case ast.Name(id="one", ctx=ast.Store()):
                yield node.lineno, "the variable `one`"
            case ast.Lambda(args=ast.arguments(args=[ast.arg(arg="one"), *_])):
                yield node.lineno, "the variable `one`"
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef() if (ast.get_docstring(node) or "").startswith("`"):
                yield node.lineno, "a docstring that starts with a name"
    for number, text in texts:
        yield from ((number, word) for word in REJECTED.findall(" ".join(_CODE.sub("", text).split())))


def test_the_product_uses_standard_terms() -> None:
    paths = [
        path for top in ("services", "shared", "tools") for path in ROOT.glob(f"{top}/*/src/**/*.py") if "_gen" not in path.parts
    ]

    violations = [f"{path.relative_to(ROOT)}:{line}: {text}" for path in paths for line, text in findings(path.read_text())]

    assert ROOT / "services/dra-plugin/src/vgpu_dra/app.py" in paths
    assert violations == []


def test_each_kind_of_violation_is_found_but_names_and_standard_terms_are_not() -> None:
    source = '''"""The keeper of a GPU that is
    ill."""
def check(events):
    """`events` are sorted."""
    for one in sorted(events, key=lambda one: one.time):  # Refuses a well-formed event
        pass
# Raises `Refused` after "connection refused"; see policy/judge.py. The name is well-formed, and the connection refused it.
'''

    assert sorted(findings(source)) == [
        (1, "ill"),
        (1, "keeper"),
        (3, "a docstring that starts with a name"),
        (5, "Refuses"),
        (5, "the variable `one`"),
        (5, "the variable `one`"),
    ]
