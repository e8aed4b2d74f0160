"""Docstrings, comments, loop variables and test names follow STYLE.md, in the product and in its tests."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]
PRODUCT = ("services/*/src", "shared/*/src", "tools/*/src")

# The words of STYLE.md's table that have no standard meaning in this code. "Connection refused" is the kernel's term.
REJECTED = re.compile(
    r"\b(?:(?<!connection )refus(?:e|es|ed|ing|al|als)|judg(?:e|es|ed|ing|ement|ment)|keepers?|a look|ill|in charge"
    r"|(?:is|are) (?:well|away)(?!-)|(?:a|the) spare|(?:gives?|gave|given) away|(?:asks?|asked) again|(?:go|goes) back"
    r"|kept apart|anew|rights|whoever|somebody|nobody)\b",
    re.IGNORECASE,
)
_CODE = re.compile(r"`[^`]*`|\"[^\"\n]*\"|\S*[/_]\S*")  # names, quoted text and paths keep their spelling
_COMMENT = re.compile(r"(?:^|  )# (.*)")
_TEST = re.compile(r" *(?:async )?def test_(\w+)")


def read_sources(*folders: str) -> dict[Path, str]:
    """Returns the Python files in the folders that match these patterns, by relative path. Omits generated files."""
    paths = (path for folder in folders for path in ROOT.glob(f"{folder}/**/*.py") if "_gen" not in path.parts)
    return {path.relative_to(ROOT): path.read_text() for path in paths}


def findings(source: str) -> Iterator[tuple[int, str]]:
    """Yields the line and the text of each violation."""
    lines = list(enumerate(source.splitlines(), 1))
    texts = [(number, match[1]) for number, line in lines if (match := _COMMENT.search(line))]
    texts += [(number, match[1].replace("_", " ")) for number, line in lines if (match := _TEST.match(line))]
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
    sources = read_sources(*PRODUCT)

    violations = [f"{path}:{line}: {text}" for path, source in sources.items() for line, text in findings(source)]

    assert Path("services/dra-plugin/src/vgpu_dra/app.py") in sources
    assert violations == [], "use the terms and names of STYLE.md"


def test_the_tests_use_standard_terms() -> None:
    sources = read_sources("tests")
    del sources[Path(__file__).relative_to(ROOT)]  # Its examples break the rules on purpose.

    violations = [f"{path}:{line}: {text}" for path, source in sources.items() for line, text in findings(source)]

    assert Path("tests/support/vgpu_testkit/messages.py") in sources
    assert violations == [], "use the terms and names of STYLE.md"


def test_rejected_word_is_found_in_the_name_of_a_test_only() -> None:
    source = """def judge_claim(): ...
def test_ill_gpu_is_refused(): ...
class TestClient:
    async def test_server_is_away(self): ...
    def test_connection_refused_will_be_retried(self): ...
"""

    assert list(findings(source)) == [(2, "ill"), (2, "refused"), (4, "is away")]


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
