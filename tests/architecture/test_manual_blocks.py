"""The tests paste each block of the first tier, and find the blocks that they paste. Some run only in `.ci/run --full`."""

import ast
import re
from functools import cache
from pathlib import Path

from vgpu_testkit import manual

ROOT = Path(__file__).parents[2]
# These start no cluster, or one of their own. `manual.NOT_RUN` says what runs them.
MAKE_TARGETS = {"make demo", "make test", "make playground"}
ONE_NODE = manual.ONE_NODE_PAGES[0]
# The pages that every operator follows, from the demo to the removal.
FIRST_TIER = (
    *("README.md", "docs/quickstart.md", "docs/concepts.md", "docs/operate/requirements.md", "docs/operate/setup.md", ONE_NODE),
    *("docs/use/claims.md", "docs/use/limits.md", "docs/operate/upgrade.md", "docs/operate/uninstall.md"),
)


def test_each_block_that_a_test_selects_by_its_text_is_on_its_page_once():
    counts = {(page, text): sum(text in step.script for step in manual.steps_of(page)) for page, text in _selected("**")}

    assert ("docs/operate/uninstall.md", "helm uninstall") in counts
    assert {pair: count for pair, count in counts.items() if count != 1} == {}, "update the call of step_with"


def test_a_cluster_test_pastes_each_block_of_the_first_tier():
    selected = _selected("cluster") | _selected("support/vgpu_testkit/cluster/**")
    pasted = {manual.step_with(page, text).commands for page, text in selected}
    pasted |= {step.commands for step in manual.steps_in_order() if manual.NOT_RUN.keys().isdisjoint(step.commands)}
    blocks = [(page, step.commands) for page in FIRST_TIER if page != ONE_NODE for step in manual.steps_of(page)]

    assert len(blocks) > 20
    assert [(page, commands[0]) for page, commands in blocks if commands not in pasted and set(commands) - MAKE_TARGETS] == [], (
        "paste the block in a cluster test, with manual.step_with"
    )


def test_the_first_tier_marks_its_commands_as_sh_which_is_what_the_tests_read():
    languages = {(page, name) for page in FIRST_TIER for name in re.findall(r"(?m)^ *```(\w+)", (ROOT / page).read_text())}

    assert (ONE_NODE, "sh") in languages
    assert {(page, language) for page, language in languages if language not in ("sh", "text", "yaml")} == set()


def test_the_uninstall_page_switches_a_node_back_as_the_migration_page_does():
    migration = manual.step_with("docs/migrate/node-by-node.md", "manager.nvidia.com/vgpu-")

    assert manual.step_with("docs/operate/uninstall.md", "kubectl drain") == migration


def test_a_text_block_is_the_output_of_a_command_only_in_the_same_section():
    page = "```sh\nid\n```\n\nIt prints:\n\n```text\nroot\n```\n\n```sh\nsync\n```\n\n## Errors\n\n```text\nfailed\n```\n"

    assert [(step.commands, step.shown) for step in manual._steps(page)] == [(("id",), ("root",)), (("sync",), ())]


@cache
def _selected(folder):
    """Returns the page and the text of each block that a test in this folder selects. The folder is a glob pattern."""
    sources = (path.read_text() for path in ROOT.glob(f"tests/{folder}/*.py"))
    return {pair for source in sources if "step_with(" in source for pair in _selections(ast.parse(source))}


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
