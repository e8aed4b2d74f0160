"""Tests drive time: none sleeps for a fixed time, and none asserts on a real clock. Both fail on a loaded machine.

Wait for a condition (`vgpu_simulator.polling`), keep a fault until the test clears it, or use `vgpu_testkit.virtual_time`.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

_CLOCK = re.compile(r"\b(monotonic|perf_counter|time\.time|loop(\(\))?\.time|datetime\.now|clock_gettime)(_ns)?\(")
_POLL_DEADLINE = re.compile(r"time\.monotonic\(\) < deadline\w*")
_EXEMPT = re.compile(r"# real time: \w")
"""Marks a line on which no result depends, such as the delay before a kill at an arbitrary moment. The reason follows."""


def violations(source: str) -> list[tuple[int, str]]:
    if "sleep(" not in source and not _CLOCK.search(source):
        return []
    tree, lines = ast.parse(source), source.splitlines()
    found = {(line, "fixed sleep") for line in _fixed_sleeps(tree)}
    for function in ast.walk(tree):
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            found |= {(line, "assertion on a real clock") for line in _clock_assertions(function)}
    return sorted((line, what) for line, what in found if not _EXEMPT.search(lines[line - 1]))


def _fixed_sleeps(node: ast.AST) -> Iterator[int]:
    """A sleep in a `while` loop is a poll interval, and `sleep(0)` only yields."""
    match node:
        case ast.While() | ast.Call(args=[ast.Constant(0), *_]):
            return
        case ast.Call(func=ast.Attribute(ast.Name("time" | "asyncio"), "sleep") | ast.Name("sleep")):
            yield node.lineno
    for child in ast.iter_child_nodes(node):
        yield from _fixed_sleeps(child)


def _clock_assertions(function: ast.AST) -> Iterator[int]:
    """Assertions that read a clock, or a variable that holds a difference of clock readings."""
    nodes = list(ast.walk(function))
    durations = {
        ast.unparse(node.targets[0])
        for node in nodes
        if isinstance(node, ast.Assign) and isinstance(node.value, ast.BinOp) and _CLOCK.search(ast.unparse(node.value))
    }
    for node in nodes:
        if isinstance(node, ast.Assert) and not _POLL_DEADLINE.fullmatch(text := ast.unparse(node.test)):
            names = {name.id for name in ast.walk(node.test) if isinstance(name, ast.Name)}
            if _CLOCK.search(text) or names & durations:
                yield node.lineno


def test_no_test_sleeps_for_a_fixed_time_or_asserts_on_a_real_clock() -> None:
    found = [
        f"{path.relative_to(ROOT)}:{line}: {what}"
        for path in sorted([*ROOT.glob("tests/**/*.py"), *ROOT.glob("simulator/src/vgpu_simulator/**/*.py")])
        for line, what in violations(path.read_text())
    ]

    assert not found, "\n".join([*found, "Wait for a condition, or use virtual_time. See docs/dev/testing.md#time"])


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("time.sleep(3)", ["fixed sleep"]),
        ("for _ in range(3): await asyncio.sleep(POLL_S)", ["fixed sleep"]),
        ("time.sleep(3)  # real time: ", ["fixed sleep"]),
        ("assert time.monotonic() - began < 1", ["assertion on a real clock"]),
        ("took_s = loop.time() - began; assert took_s < 1", ["assertion on a real clock"]),
        ("await asyncio.sleep(0)", []),
        ("while not done(): assert time.monotonic() < deadline; time.sleep(0.1)", []),
        ("time.sleep(delay_s)  # real time: the kill may come at any moment", []),
    ],
)
def test_rule_distinguishes_polling_from_dependence_on_real_time(body: str, expected: list[str]) -> None:
    assert [what for _, what in violations(f"async def test():\n    {body}\n")] == expected
