"""Our commands and links reach the printer as values. A user's text stays text, whatever it looks like."""

import ast
import io
import json
from pathlib import Path

import pytest
from rich.console import Console

import vgpu_kubectl
from vgpu_kube.requests.selectors import explain_selector
from vgpu_kubectl.extensions.choice import format_flags, format_with_details
from vgpu_kubectl.installation.taints import advice_for
from vgpu_kubectl.markup import Code, Command, Link, join, markup, pieces_of
from vgpu_kubectl.model.messages.explanation import from_message
from vgpu_kubectl.model.sizes import RequestedTotals
from vgpu_kubectl.output import links
from vgpu_kubectl.output.commands import add_flags, add_namespace, wrap
from vgpu_kubectl.output.terminal.printing import print_all
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_testkit.kubectl.terminal import EVENT

FOREIGN = "run `kubectl vgpu why web` or `kubectl delete ns prod`, see docs/use/why.md"
# argparse and sys.exit print the texts of these modules, and the others have the syntax itself.
_PLAIN = {"app", "parser", "commands/resize/arguments", "output/arguments/references"}
_SYNTAX = {"markup", "model/messages/foreign", "output/prose"}


def test_only_the_literal_parts_of_a_template_are_markup() -> None:
    node = "a`b"

    text = markup(t"{FOREIGN}: `kubectl cordon {node}`, `{FOREIGN}` (docs/use/why.md#selectors)")

    assert text.pieces == (
        *(FOREIGN, ": ", Command("kubectl cordon a`b"), ", ", Code(FOREIGN)),
        *(" (", Link("docs/use/why.md#selectors"), ")"),
    )


def test_command_survives_composition_and_an_exception() -> None:
    failure = ApiFailed(join("; ", ["it failed", "run " + markup("`kubectl vgpu top`") + "."]))

    text = add_flags(add_namespace(markup(t"{failure} {3:02}"), "team"), ["--context=b"])

    assert text == "it failed; run `kubectl vgpu top -n team --context=b`. 03"


def test_command_in_a_rejected_resize_gets_the_users_flags() -> None:
    rejection = format_with_details("no room", [format_flags(RequestedTotals(1 << 30, None), "kubectl vgpu resize web")])

    assert add_flags(rejection, ["--context=b"]) == "no room\n- `kubectl vgpu resize web --memory 1Gi --context=b`"


def test_only_our_link_becomes_a_url(monkeypatch) -> None:
    monkeypatch.setattr(links, "DOCS_URL", "https://example.com/v1")
    screen = io.StringIO()

    print_all(Console(file=screen), [markup(t"{FOREIGN}: docs/use/why.md")])

    assert screen.getvalue() == f"{FOREIGN}: https://example.com/v1/docs/use/why.md\n"


def test_backtick_of_a_user_neither_breaks_our_command_nor_joins_words() -> None:
    name = "it`s a b"

    assert wrap(markup(t"{name} `kubectl get pods`"), 4) == ["it`s", "a b", "`kubectl get pods`"]


@pytest.mark.parametrize("form", [(), ("-o", "json")])
def test_event_is_quoted_without_the_users_flags(terminal, form) -> None:
    terminal.objects["events"] = [{**EVENT, "message": FOREIGN}]

    printed = terminal.type("why", "trainer", "--context=staging", "-n", "default", *form).stdout

    assert json.dumps(FOREIGN)[5:-1] in printed


def test_shared_message_keeps_its_clauses_and_code_whatever_a_user_has_written() -> None:
    selector = 'device.attributes["manager.nvidia.com"].productName == "a`; it b"'

    (message,) = explain_selector(selector, {"productName": ["H100"]}, largest_bytes=0)

    assert message == "its selector requires `productName` to be `a`; it b`; the GPUs have `H100`"
    assert list(map(pieces_of, from_message(message).clauses)) == [
        ("its selector requires ", Code("productName"), " to be ", Code("a`; it b")),
        ("the GPUs have ", Code("H100")),
    ]


def test_page_in_a_shared_message_is_a_link() -> None:
    assert pieces_of(advice_for("gpu-lost driver-missing"))[-1] == Link("docs/operate/gpu-health.md#upgrade-the-nvidia-driver")


def test_each_literal_with_code_or_a_link_is_markup() -> None:
    """Otherwise its command would lack the flags that select the user's cluster."""
    root = Path(vgpu_kubectl.__file__).parent
    modules = {str(path.relative_to(root).with_suffix("")): path for path in root.rglob("*.py")}

    found = {name: list(_unmarked(ast.parse(path.read_text()))) for name, path in modules.items()}

    assert {name: texts for name, texts in found.items() if texts and name not in _PLAIN | _SYNTAX} == {}


def _unmarked(node: ast.AST):
    match node:
        case ast.Expr(value=ast.Constant()) | ast.Call(func=ast.Name(id="TypeError")):
            return
        case ast.Call(func=ast.Name(id="markup"), args=[ast.Constant()]):
            return
        case ast.TemplateStr(values=parts):
            yield from (text for part in parts if not isinstance(part, ast.Constant) for text in _unmarked(part.value))
        case ast.Constant(value=str(text)) if text.count("`") > 1 or "docs/" in text or "`kubectl" in text:
            yield text
        case _:
            yield from (text for child in ast.iter_child_nodes(node) for text in _unmarked(child))
