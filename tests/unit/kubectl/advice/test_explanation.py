"""Clauses and commands that are passed as values."""

from functools import partial

from vgpu_kubectl.output.commands import add_flags
from vgpu_kubectl.output.explanation import Explanation, Step, rewrite
from vgpu_kubectl.output.prose import lay_out

REASON = Explanation("it is full", Explanation("so", Step("resize both", ("kubectl vgpu resize a", "kubectl vgpu resize b"))))


def test_explanation_is_its_text_in_json():
    assert REASON == "it is full; so; resize both: `kubectl vgpu resize a` and `kubectl vgpu resize b`"


def test_each_clause_and_command_has_its_line_also_with_the_flags_of_the_cluster():
    reason = rewrite(REASON, partial(add_flags, flags=["--context=a`b"]))

    assert list(map(str, lay_out(reason))) == [
        "It is full.",
        "  So.",
        "  Resize both:",
        "    kubectl vgpu resize a '--context=a`b'",
        "    kubectl vgpu resize b '--context=a`b'",
    ]
