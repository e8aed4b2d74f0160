"""Clauses and commands that are passed as values."""

import pytest

from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Because, Explanation, Quote, Step
from vgpu_kubectl.output.prose import as_text, lay_out

RESIZE = Step("resize both", ("kubectl vgpu resize a", "kubectl vgpu resize b"))
REASON = Explanation("it is full", "", Explanation("so", RESIZE))


def test_explanation_is_one_line_in_json():
    assert as_text(REASON) == "it is full; so; resize both: `kubectl vgpu resize a` and `kubectl vgpu resize b`"


def test_each_clause_and_command_has_its_line_also_with_the_flags_of_the_cluster():
    assert list(map(str, lay_out(REASON, ["--context=a`b"]))) == [
        "It is full.",
        "  So.",
        "  Resize both:",
        "    kubectl vgpu resize a '--context=a`b'",
        "    kubectl vgpu resize b '--context=a`b'",
    ]


def test_each_stage_of_a_command_and_each_mentioned_one_gets_the_flags_once():
    reason = Explanation(
        markup("see `kubectl vgpu doctor`"), Step("recreate it", ("kubectl get pod/a -o yaml | kubectl replace -f -",))
    )

    assert as_text(reason, ["--context=b"]) == (
        "see `kubectl vgpu doctor --context=b`; "
        "recreate it: `kubectl get pod/a -o yaml --context=b | kubectl replace -f - --context=b`"
    )


@pytest.mark.parametrize(
    ("first", "expected"),
    [
        ("wait", "or wait; then"),
        (Step("stop it", ("kubectl delete pod/a",)), "or stop it: `kubectl delete pod/a`; then"),
        (Because("wait", "it ends"), "or wait, because it ends; then"),
        (Quote("no"), "or; Kubernetes reports: no; then"),
    ],
)
def test_words_can_precede_any_clause(first, expected):
    assert as_text(Explanation(first, "then").after("or ")) == expected


def test_explanation_cannot_become_a_part_of_a_string():
    with pytest.raises(TypeError, match="would lose the clauses"):
        _ = f"otherwise {REASON}"
