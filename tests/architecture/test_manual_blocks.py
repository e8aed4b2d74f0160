"""The blocks that the cluster tests paste are in the manual. Some of those tests run only in `.ci/run --full`."""

import ast
from pathlib import Path

from vgpu_testkit import manual

ROOT = Path(__file__).parents[2]


def test_each_block_that_a_test_selects_by_its_text_is_on_its_page_once():
    sources = [path.read_text() for path in ROOT.glob("tests/**/*.py")]
    selected = {pair for source in sources if "step_with(" in source for pair in _selections(ast.parse(source))}
    counts = {(page, text): sum(text in step.script for step in manual.steps_of(page)) for page, text in selected}

    assert ("docs/operate/uninstall.md", "helm uninstall") in selected
    assert {pair: count for pair, count in counts.items() if count != 1} == {}, "update the call of step_with"


def test_the_uninstall_page_switches_a_node_back_as_the_tested_block_does():
    tested = manual.step_with("docs/migrate/node-by-node.md", "manager.nvidia.com/vgpu-")

    assert manual.step_with("docs/operate/uninstall.md", "kubectl drain") == tested


def _selections(module):
    """Yields the page and the text of each call of `step_with` whose arguments are literals or constants of the module."""
    constants = {}
    for node in module.body:
        if isinstance(node, ast.Assign):
            names, values = (getattr(side, "elts", [side]) for side in (node.targets[0], node.value))
            constants |= {ast.unparse(name): value for name, value in zip(names, values, strict=False)}
    for node in ast.walk(module):
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith("step_with"):
            arguments = [constants.get(ast.unparse(argument), argument) for argument in node.args]
            if all(isinstance(argument, ast.Constant) for argument in arguments):
                yield tuple(argument.value for argument in arguments)
