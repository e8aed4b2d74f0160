"""The product's docstrings, comments and loop variables follow STYLE.md."""

from __future__ import annotations

import ast
import re
from collections.abc import Collection, Iterator
from pathlib import Path

from vgpu_state.renamed.table import RENAMES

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
# A name in backticks, an entry of `Raises:`, or a word that is spelled like a name.
_NAME = re.compile(r"(?<=`)\w+(?=`)|(?<=\n {8})\w+(?=:)|(?<=\n {12})\w+(?=:)|\b\w*(?:_|[a-z][A-Z])\w*")
# A function, a class, a variable, or an annotated parameter or field.
_DEFINITION = re.compile(r"(?m)(?:def |class |^ *+(?=\w++(?::.*)? = )|[ (](?=[a-z_]++: ))(\w+)")


def former_names(sources: Collection[str]) -> set[str]:
    """Returns the released names that exist only in the table of renames."""
    released = {entry.partition("=")[0].rpartition(".")[2] for entries in RENAMES.values() for entry in entries.split()}
    return released.difference(*map(_DEFINITION.findall, sources))


def findings(source: str, former: Collection[str] = ()) -> Iterator[tuple[int, str]]:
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
        yield from ((number, f"the former name {name}") for name in _NAME.findall(text) if name in former)


def test_the_product_uses_standard_terms() -> None:
    paths = [
        path for top in ("services", "shared", "tools") for path in ROOT.glob(f"{top}/*/src/**/*.py") if "_gen" not in path.parts
    ]

    sources = {path.relative_to(ROOT): path.read_text() for path in paths}
    former = former_names(sources.values())

    violations = [f"{path}:{line}: {text}" for path, source in sources.items() for line, text in findings(source, former)]

    assert ROOT / "services/dra-plugin/src/vgpu_dra/app.py" in paths
    assert violations == []


def test_former_name_is_found_unless_it_is_an_ordinary_word_or_still_defined() -> None:
    source = '''def fetch():
    """Answer the `Holder` of a ClassicNode, or the `Source`. Retries after ApiUnavailable.

    Raises:
        Spending: it may not.
    """
class Source: ...
'''

    assert list(findings(source, former_names([source]))) == [
        (2, f"the former name {name}") for name in ("Holder", "ClassicNode", "Spending")
    ]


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
