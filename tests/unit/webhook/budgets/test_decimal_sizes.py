"""A budget that is not a whole number of MiB holds the shares whose written sizes add up to it."""

import pytest

from vgpu_kube.budgets import MEMORY_LABEL, Amount, GpuBudget
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.budgets import Lab
from vgpu_testkit.webhook.objects import metadata
from vgpu_testkit.webhook.slices import Object


def set_budget(lab: Lab, size: str) -> None:
    namespace = lab.server.get("namespaces", "lab")
    lab.server.put("namespaces", {"metadata": namespace["metadata"] | {"labels": {MEMORY_LABEL: size}}})


def share(name: str, size: str, count: int = 1) -> Object:
    request = {"deviceClassName": "vgpu-manager", "count": count, "capacity": {"requests": {"memory": size, "cores": "1"}}}
    return {"metadata": metadata(name), "spec": {"devices": {"requests": [{"name": "gpu", "exactly": request}]}}}


@pytest.mark.parametrize("is_stored", [True, False], ids=["stored", "only reserved"])
@pytest.mark.parametrize(
    ("budget", "size", "claims", "count"), [("16G", "8G", 2, 1), ("8G", "8G", 1, 1), ("4G", "400M", 10, 1), ("32G", "8G", 2, 2)]
)
async def test_shares_fill_their_budget(lab: Lab, budget: str, size: str, claims: int, count: int, is_stored: bool) -> None:
    set_budget(lab, budget)
    create = lab.create if is_stored else lab.review_creation

    assert [await create(share(f"c{number}", size, count)) for number in range(claims)] == [()] * claims
    assert await create(share("more", "256Mi")) == (Mentions("this one requests 256Mi; delete one"),)


@pytest.mark.parametrize(("budget", "most", "more"), [("16G", "7630Mi", "7631Mi"), ("16Gi", "8754Mi", "8755Mi")])
async def test_advised_size_is_the_largest_that_is_admitted(lab: Lab, budget: str, most: str, more: str) -> None:
    set_budget(lab, budget)
    await lab.create(share("first", "8G"))

    assert await lab.create(share("second", more)) == (Mentions(f"requests {more}; delete one, or request at most {most}"),)
    assert await lab.create(share("second", most)) == ()


def test_controller_and_plugin_get_the_same_verdict() -> None:
    budget, two = GpuBudget(namespace="lab", memory_bytes=16 * 10**9), Amount(memory_bytes=7630 << 20, shares=1).times(2)

    assert (budget.allows(two), budget.allows(two + Amount(memory_bytes=1 << 20))) == (True, False)
