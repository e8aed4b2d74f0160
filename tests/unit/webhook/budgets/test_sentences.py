"""The message for a claim that exceeds the budget."""

import pytest

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.requests.denials import OverBudget
from vgpu_webhook.budgets.policy.sentences import explain_over_budget

GIB = 1 << 30


def _amount(gib: float, percent: int) -> Amount:
    return Amount(memory_bytes=int(gib * GIB), cores_percent=percent)


TAKEN = {"b": _amount(40, 10), "a": _amount(80, 10), "d": _amount(10, 10), "c": _amount(40, 10), "e": _amount(9.95, 10)}


@pytest.mark.parametrize(
    ("asked", "budget", "sentences"),
    [
        (
            _amount(40, 10),
            GpuBudget(namespace="team-a", memory_bytes=200 * GIB),
            [
                "namespace team-a is limited to 200Gi of GPU memory; its claims have 184268Mi (a 80Gi, b 40Gi, c 40Gi, "
                "2 more), and this one requests 40Gi; delete one, or request at most 20531Mi"
            ],
        ),
        (
            _amount(300, 10),
            GpuBudget(namespace="team-a", memory_bytes=200 * GIB),
            ["namespace team-a is limited to 200Gi of GPU memory, and this claim alone requests 300Gi; request at most 20531Mi"],
        ),
        (
            _amount(1, 10),
            GpuBudget(namespace="team-a", memory_bytes=0),
            ["namespace team-a is limited to 0Mi of GPU memory, and this claim alone requests 1Gi"],
        ),
        (
            _amount(40, 30),
            GpuBudget(namespace="team-a", memory_bytes=180 * GIB, cores_percent=60),
            [
                "namespace team-a is limited to 180Gi of GPU memory; its claims have 184268Mi (a 80Gi, b 40Gi, c 40Gi, "
                "2 more), and this one requests 40Gi; delete one",
                "namespace team-a is limited to 60 % of GPU compute; its claims have 50 % (a 10 %, b 10 %, c 10 %, 2 more), "
                "and this one requests 30 %; delete one, or request at most 10 %",
            ],
        ),
        (_amount(20, 30), GpuBudget(namespace="team-a", memory_bytes=200 * GIB), []),
    ],
)
def test_denial_names_the_holders_their_amounts_and_how_much_would_fit(
    asked: Amount, budget: GpuBudget, sentences: list[str]
) -> None:
    assert list(explain_over_budget(asked, budget, TAKEN)) == sentences


def test_claim_as_large_as_the_budget_is_told_the_largest_claims_and_the_last_free_percent() -> None:
    taken = {"a": _amount(1, 9), "b": _amount(1, 60), "c": _amount(1, 30)}

    (message,) = explain_over_budget(_amount(1, 100), GpuBudget(namespace="team-a", cores_percent=100), taken)

    assert "(b 60 %, c 30 %, a 9 %)" in message
    assert message.endswith(" 1 %")


def test_denial_has_the_free_amount_as_its_cause_and_omits_claims_that_take_nothing() -> None:
    taken = {"network": Amount(), "train": _amount(30, 10)}

    (denial,) = explain_over_budget(_amount(20, 10), GpuBudget(namespace="team-a", memory_bytes=40 * GIB), taken)

    facts = "namespace team-a is limited to 40Gi of GPU memory; its claims have 30Gi (train 30Gi)"
    assert denial.cause == OverBudget(capacity="memory", left=10 * GIB, facts=facts)
